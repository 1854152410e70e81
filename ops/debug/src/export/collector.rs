//! Where a collector is and what it needs, and how spans are posted to it over HTTP.

use std::path::{Path, PathBuf};
use std::time::Duration;

use axum::http::{HeaderMap, HeaderName, HeaderValue, Uri};
use percent_encoding::percent_decode_str;
use streambus_auth::files;
use streambus_auth::text::Charset;
use streambus_auth::tls;
use streambus_settings::tracing::{SpanExporter, TracingConfig};
use streambus_settings::urls::without_secrets;
use ureq::Agent;

use super::WrongSetting;

/// OpenTelemetry's default.
const TIMEOUT: Duration = Duration::from_secs(10);
const GRPC_PATH: &str = "/opentelemetry.proto.collector.trace.v1.TraceService/Export";
/// More headers than a collector needs.
const HEADERS_MAX: usize = 64;

/// Reads an environment variable.
pub(crate) type Variables<'a> = &'a dyn Fn(&str) -> Option<String>;

pub(super) struct Collector {
    pub(super) url: Uri,
    /// They may hold secrets.
    pub(super) headers: HeaderMap,
    pub(super) ca_file: Option<PathBuf>,
    pub(super) timeout: Duration,
}

impl Collector {
    pub(super) fn new(
        settings: &TracingConfig,
        variables: Variables<'_>,
    ) -> Result<Self, WrongSetting> {
        let otlp = |what: &str| {
            let own = variables(&format!("OTEL_EXPORTER_OTLP_TRACES_{what}"));
            let given = own.or_else(|| variables(&format!("OTEL_EXPORTER_OTLP_{what}")));
            given.filter(|_| settings.exporter != SpanExporter::Zipkin)
        };
        let mut headers = HeaderMap::new();
        for (name, value) in pairs(&otlp("HEADERS").unwrap_or_default()) {
            if add_header(&mut headers, &name, &value).is_none() {
                tracing::warn!(
                    "OTEL_EXPORTER_OTLP_HEADERS has an invalid header, which is ignored"
                );
            }
        }
        if let Some(path) = &settings.headers_file {
            let read = files::read_text(Path::new(path), Charset::Utf8)
                .map_err(|error| error.to_string())
                .and_then(|all| add_lines(&mut headers, &all));
            read.map_err(|reason| {
                WrongSetting(
                    "tracing.headers_file",
                    format!("tracing.headers_file: {reason}"),
                )
            })?;
        }
        let timeout_ms = otlp("TIMEOUT").and_then(|text| text.trim().parse::<u32>().ok());
        let timeout_ms = timeout_ms.filter(|ms| *ms > 0);
        // The standard reads each value but `true` as false.
        let scheme = match otlp("INSECURE")
            .map(|text| text.trim().to_lowercase())
            .as_deref()
        {
            None | Some("" | "true") => "http",
            Some(_) => "https",
        };
        let url = url(settings.exporter, settings.endpoint.as_deref(), scheme);
        Ok(Collector {
            url: url.map_err(|reason| WrongSetting("tracing.endpoint", reason))?,
            headers,
            ca_file: settings.ca_file.as_ref().map(PathBuf::from),
            timeout: timeout_ms.map_or(TIMEOUT, |ms| Duration::from_millis(ms.into())),
        })
    }
}

/// The whole URL for an endpoint. Without a scheme it has this one, and without a path the usual.
fn url(exporter: SpanExporter, endpoint: Option<&str>, scheme: &str) -> Result<Uri, String> {
    let (port, usual_path) = match exporter {
        SpanExporter::OtlpGrpc => (4317, GRPC_PATH),
        SpanExporter::Zipkin => (9411, "/api/v2/spans"),
        _ => (4318, "/v1/traces"),
    };
    let given = endpoint.map_or_else(|| format!("localhost:{port}"), |url| url.trim().to_owned());
    // That is how gRPC spells HOST:PORT.
    let bare = given.strip_prefix("dns:///").unwrap_or(&given);
    let (scheme, rest) = bare.split_once("://").unwrap_or((scheme, bare));
    let (authority, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
    if authority.contains('@') {
        let remedy = "put the header Authorization into tracing.headers_file";
        return Err(format!("tracing.endpoint has a login; {remedy}"));
    }
    let is_usual = matches!(path, "" | "/") || exporter == SpanExporter::OtlpGrpc;
    let path = if is_usual { usual_path } else { path };
    let url = format!("{scheme}://{authority}{path}").parse::<Uri>().ok();
    let has_sound_port = |url: &Uri| url.port().is_some() || url.host() == Some(authority);
    let url = url.filter(|url| matches!(scheme, "http" | "https") && has_sound_port(url));
    url.filter(|url| url.host() != Some("")).ok_or_else(|| {
        let given = without_secrets(&given);
        format!("tracing.endpoint is {given:?}; use a URL such as http://collector:{port}")
    })
}

fn add_header(headers: &mut HeaderMap, name: &str, value: &str) -> Option<()> {
    let name = HeaderName::try_from(name.trim()).ok()?;
    let mut value = HeaderValue::try_from(value.trim()).ok()?;
    value.set_sensitive(true);
    (headers.len() < HEADERS_MAX).then(|| drop(headers.insert(name, value)))
}

/// An error names only the number of a line, because the line may hold a secret.
fn add_lines(headers: &mut HeaderMap, file: &str) -> Result<(), String> {
    for (number, line) in (1..).zip(file.lines().map(str::trim)) {
        if !line.is_empty() && !line.starts_with('#') {
            let header = line.split_once(':');
            let added = header.and_then(|(name, value)| add_header(headers, name, value));
            added.ok_or_else(|| {
                format!("line {number} is no header; write at most {HEADERS_MAX} as NAME: VALUE")
            })?;
        }
    }
    Ok(())
}

/// Reads a variable such as `a=1,b=x%20y`.
pub(super) fn pairs(text: &str) -> Vec<(String, String)> {
    let decoded = |text: &str| {
        percent_decode_str(text.trim())
            .decode_utf8_lossy()
            .into_owned()
    };
    let pairs = text.split(',').filter_map(|pair| pair.split_once('='));
    pairs
        .map(|(key, value)| (decoded(key), decoded(value)))
        .collect()
}

pub(super) struct HttpSender {
    collector: Collector,
    agent: Agent,
}

impl HttpSender {
    pub(super) fn new(collector: Collector) -> Result<HttpSender, String> {
        let roots = match &collector.ca_file {
            Some(path) => files::read(path)
                .map_err(|error| error.to_string())
                .and_then(|all| tls::certificates(&all).map_err(|error| error.to_string()))
                .map_err(|reason| format!("tracing.ca_file: {reason}"))?,
            None if collector.url.scheme_str() == Some("https") => tls::system_certificates(),
            None => Vec::new(),
        };
        let agent = streambus_security::http::agent(&roots, collector.timeout);
        Ok(HttpSender { collector, agent })
    }

    pub(super) fn send(&self, content_type: &str, body: &[u8]) -> Result<(), String> {
        let mut request = self
            .agent
            .post(&self.collector.url)
            .config()
            .http_status_as_error(false)
            .build();
        for (name, value) in &self.collector.headers {
            request = request.header(name, value);
        }
        let sent = request.content_type(content_type).send(body);
        let mut response = sent.map_err(|error| error.to_string())?;
        // A connection is used again only if its response was read.
        let _ = response
            .body_mut()
            .with_config()
            .limit(64 << 10)
            .read_to_vec();
        match response.status() {
            status if status.is_success() => Ok(()),
            status => Err(format!("the collector answers {status}")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_endpoint_gets_the_defaults_of_its_exporter() {
        use SpanExporter::{OtlpGrpc, OtlpHttp, Zipkin};
        let grpc = format!("https://c{GRPC_PATH}");
        for (exporter, endpoint, expected) in [
            (OtlpHttp, None, Ok("http://localhost:4318/v1/traces")),
            (Zipkin, Some("z:1"), Ok("http://z:1/api/v2/spans")),
            (OtlpHttp, Some("http://[::1]:2/t"), Ok("http://[::1]:2/t")),
            (OtlpGrpc, Some("https://c/"), Ok(&grpc[..])),
            (OtlpHttp, Some("dns:///c:1"), Ok("http://c:1/v1/traces")),
            (OtlpHttp, Some("ftp://c/?key=hush"), Err("use a URL")),
            (OtlpHttp, Some("c:99999"), Err("use a URL")),
            (OtlpHttp, Some("http://"), Err("use a URL")),
            (OtlpHttp, Some("http://me:hush@c"), Err("headers_file")),
        ] {
            match (url(exporter, endpoint, "http"), expected) {
                (Ok(url), Ok(expected)) => assert_eq!(url.to_string(), expected),
                (Err(line), Err(part)) => assert!(line.contains(part) && !line.contains("hush")),
                (found, _) => panic!("{endpoint:?}: {found:?}"),
            }
        }
    }

    #[test]
    fn headers_are_read_and_never_shown() {
        let mut headers = HeaderMap::new();
        add_lines(&mut headers, "# A token\r\n\r\nX-Key:  a:b \r\n").unwrap();
        assert_eq!(headers["x-key"], "a:b");
        let refused = add_lines(&mut headers, "\nhush").unwrap_err();
        assert!(refused.starts_with("line 2 ") && !refused.contains("hush"));
        let read = pairs("a = x%20y%3d ,broken,b=5%,c=%zz");
        let read: Vec<_> = read.iter().map(|(key, value)| (&**key, &**value)).collect();
        assert_eq!(read, [("a", "x y="), ("b", "5%"), ("c", "%zz")]);
    }
}
