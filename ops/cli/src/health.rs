//! `streambus health`: asks a running node for its health report.

use std::fmt::Write as _;
use std::time::Duration;

use argh::{ArgsInfo, FromArgs};
use serde_json::Value;
use streambus_terminal::http::HttpClient;
use streambus_terminal::output::{count, print};
use streambus_terminal::{Format, as_called};

use crate::CliError;

/// The default admin address of a node.
pub(crate) const ADMIN: &str = "127.0.0.1:9644";
/// How long to wait for the node.
pub(crate) const PATIENCE: Duration = Duration::from_secs(10);
/// The longest response that is accepted. A report has about a kilobyte.
const ANSWER_BYTES_MAX: u64 = 64 << 10;

/// Ask a running node whether it serves clients, accepts produce, and has sound data.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "health")]
pub struct HealthCommand {
    /// the node's admin address as HOST:PORT, or https://HOST:PORT with the TLS of the profile
    /// (default: 127.0.0.1:9644)
    #[argh(option, default = "ADMIN.to_owned()")]
    admin: String,
    /// text or json
    #[argh(option, default = "Format::Text")]
    format: Format,
}

impl HealthCommand {
    /// Runs the command. Returns whether the node serves clients, accepts produce, and has sound
    /// data.
    ///
    /// # Errors
    /// [`CliError`] if the node can't be asked, ready to be printed.
    pub fn run(&self) -> Result<bool, CliError> {
        let answer = ask(&self.admin).map_err(|why| {
            CliError::Refused(format!(
                "cannot ask {}: {why}; is a node running whose admin.address this is? --admin names another",
                self.admin
            ))
        })?;
        let text = match self.format {
            Format::Text => as_called(&to_text(&answer)),
            Format::Json => format!("{answer}\n"),
        };
        print(&text).map_err(CliError::Output)?;
        Ok(is_good(&answer))
    }
}

fn ask(admin: &str) -> Result<Value, String> {
    let body = get(admin, "/health", ANSWER_BYTES_MAX)?;
    serde_json::from_str(&body).map_err(|_| "its answer is no health report".to_owned())
}

/// The body of a route of the admin server that needs no login.
pub(crate) fn get(admin: &str, path: &str, bytes_max: u64) -> Result<String, String> {
    HttpClient::of_admin(admin)
        .and_then(|http| http.with_limits(PATIENCE, bytes_max).page(path))
        .map_err(|error| error.to_string())
}

fn is_good(report: &Value) -> bool {
    report["ready"] == true && report["degraded"] != true
}

fn to_text(report: &Value) -> String {
    let word = |field: &str| report[field].as_str().unwrap_or("unknown").to_owned();
    let mut text = word("state");
    if report["reason"].is_string() {
        text = format!("{text}: {}", word("reason"));
    }
    text.push('\n');
    let damage = &report["damage"];
    if let (Some(places), Some(file), Some(position)) = (
        damage["places"].as_u64(),
        damage["file"].as_str(),
        damage["position"].as_u64(),
    ) {
        // Writing to a string does not fail.
        let _ = writeln!(
            text,
            "degraded: {}, the first in {file} at byte {position}; reads of them are refused\n\
             stop the node, then see `streambus storage verify`",
            count(places, "damaged place")
        );
    }
    // The first line says why a node does not serve, and the components would only repeat it.
    let components = report["components"].as_object();
    for (name, component) in components
        .filter(|_| report["ready"] == true)
        .into_iter()
        .flatten()
    {
        if let (Some(status), Some(reason)) =
            (component["status"].as_str(), component["reason"].as_str())
        {
            let _ = writeln!(text, "{name} is {status}: {reason}");
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_report_is_printed_in_words() {
        // Proves the text and the verdict for a healthy node, a damaged one, one without space, and
        // one that does not serve.
        let sound = json!({"state": "ready", "ready": true, "reason": null, "degraded": false, "damage": null});
        assert_eq!(
            (to_text(&sound).as_str(), is_good(&sound)),
            ("ready\n", true)
        );
        let damaged = json!({
            "state": "ready", "ready": true, "reason": null, "degraded": true,
            "damage": {"places": 2, "file": "/d/table-1.tbl", "position": 4096},
        });
        assert!(!is_good(&damaged));
        let text = to_text(&damaged);
        assert!(
            text.contains("2 damaged places, the first in /d/table-1.tbl at byte 4096"),
            "{text}"
        );
        let low = json!({
            "state": "ready", "ready": true, "reason": "produce is refused: no space", "degraded": true,
            "damage": null,
        });
        let expected = ("ready: produce is refused: no space\n", false);
        assert_eq!((to_text(&low).as_str(), is_good(&low)), expected);
        let short = json!({"state": "ready", "ready": true, "components": {
            "cluster": {"status": "degraded", "reason": "a node is down"},
            "storage": {"status": "healthy", "reason": null},
        }});
        let expected = ("ready\ncluster is degraded: a node is down\n", true);
        assert_eq!((to_text(&short).as_str(), is_good(&short)), expected);
        let stopping = json!({"state": "draining", "ready": false, "reason": "stopping"});
        let expected = ("draining: stopping\n", false);
        assert_eq!((to_text(&stopping).as_str(), is_good(&stopping)), expected);
    }
}
