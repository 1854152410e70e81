//! OpenTelemetry's standard variables, as settings of `[tracing]`.
//!
//! A platform may set them for all its programs. So every other source comes before them, and a
//! wrong value is ignored with a warning, as the standard says.

use streambus_settings::table;
use streambus_settings::urls::without_secrets;

use super::Origin;
use super::source::{Assignment, Raw};

const EXPORTER: &str = "OTEL_TRACES_EXPORTER";
const SAMPLER: &str = "OTEL_TRACES_SAMPLER";
const ZIPKIN: &str = "OTEL_EXPORTER_ZIPKIN_ENDPOINT";

/// What the variables say.
#[derive(Default)]
pub(super) struct OtelSettings {
    pub(super) assignments: Vec<Assignment>,
    pub(super) warnings: Vec<String>,
}

/// A variable's name and value.
type Given<'a> = (&'a str, &'a str);

fn find<'a>(variables: &'a [(String, String)], name: &str) -> Option<Given<'a>> {
    let (name, value) = variables.iter().find(|(known, _)| known == name)?;
    (!value.trim().is_empty()).then_some((name, value.trim()))
}

/// The variable of OTLP for traces, or else the one for all signals.
fn find_otlp<'a>(variables: &'a [(String, String)], what: &str) -> Option<Given<'a>> {
    find(variables, &format!("OTEL_EXPORTER_OTLP_TRACES_{what}"))
        .or_else(|| find(variables, &format!("OTEL_EXPORTER_OTLP_{what}")))
}

impl OtelSettings {
    pub(super) fn read(variables: &[(String, String)]) -> OtelSettings {
        let mut read = OtelSettings::default();
        let disabled = find(variables, "OTEL_SDK_DISABLED");
        if disabled.is_some_and(|(_, value)| value.eq_ignore_ascii_case("true")) {
            return read;
        }
        read.exporter(variables);
        read.sampler(variables);
        if let Some(given) = find(variables, "OTEL_SERVICE_NAME") {
            read.set("service_name", given.1, given);
        }
        read
    }

    fn exporter(&mut self, variables: &[(String, String)]) {
        let endpoint = find_otlp(variables, "ENDPOINT");
        let implied = endpoint.map(|(name, _)| (name, "otlp"));
        let Some(given) = find(variables, EXPORTER).or(implied) else {
            return;
        };
        match given.1.to_lowercase().as_str() {
            "none" => self.set("exporter", "off", given),
            "console" => self.set("exporter", "stdout", given),
            "zipkin" => {
                self.set("exporter", "zipkin", given);
                if let Some(endpoint) = find(variables, ZIPKIN) {
                    self.set("endpoint", endpoint.1, endpoint);
                }
            }
            "otlp" => self.otlp(variables, given),
            _ => self.ignore(given, "otlp, zipkin, console or none"),
        }
    }

    fn otlp(&mut self, variables: &[(String, String)], given: Given<'_>) {
        let is_grpc = match find_otlp(variables, "PROTOCOL") {
            None | Some((_, "http/protobuf")) => false,
            Some((_, "grpc")) => true,
            Some(protocol) => {
                self.ignore(protocol, "grpc or http/protobuf");
                false
            }
        };
        let exporter = if is_grpc { "otlp-grpc" } else { "otlp-http" };
        self.set("exporter", exporter, given);
        match find_otlp(variables, "ENDPOINT") {
            Some(given @ (name, url)) if is_grpc || name.contains("_TRACES_") => {
                self.set("endpoint", url, given);
            }
            Some(given @ (_, base)) => {
                let url = format!("{}/v1/traces", base.trim_end_matches('/'));
                self.set("endpoint", &url, given);
            }
            None => {}
        }
        if let Some(given) = find_otlp(variables, "CERTIFICATE") {
            self.set("ca_file", given.1, given);
        }
    }

    fn sampler(&mut self, variables: &[(String, String)]) {
        let Some(given) = find(variables, SAMPLER) else {
            return;
        };
        let argument = find(variables, "OTEL_TRACES_SAMPLER_ARG").unwrap_or((SAMPLER, "1"));
        let (sampler, ratio) = match given.1.to_lowercase().as_str() {
            "always_on" => ("always", None),
            "always_off" => ("never", None),
            "traceidratio" => ("ratio", Some(argument)),
            "parentbased_always_on" => ("parent", Some((SAMPLER, "1"))),
            "parentbased_always_off" => ("parent", Some((SAMPLER, "0"))),
            "parentbased_traceidratio" => ("parent", Some(argument)),
            _ => {
                let known = "always_on, always_off or traceidratio, perhaps after parentbased_";
                return self.ignore(given, known);
            }
        };
        self.set("sampler", sampler, given);
        if let Some(ratio) = ratio {
            self.set("ratio", ratio.1, ratio);
        }
    }

    fn set(&mut self, key: &str, value: &str, given: Given<'_>) {
        let setting = table::in_file("tracing", key).expect("a key of the section");
        if !setting.accepts(value) {
            return self.ignore(given, &setting.wanted());
        }
        self.assignments.push(Assignment {
            path: format!("tracing.{key}"),
            raw: Raw::Text(value.to_owned()),
            origin: Origin::Variable(given.0.to_owned()),
        });
    }

    fn ignore(&mut self, (name, value): Given<'_>, wanted: &str) {
        let value = if name.ends_with("_ENDPOINT") {
            &without_secrets(value)
        } else {
            value
        };
        let value = &value[..value.floor_char_boundary(64)];
        let warning = format!("variable {name}={value:?} is ignored: use {wanted}");
        self.warnings.push(warning);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_standard_variables_are_settings() {
        // The variables without `OTEL_`, the settings, and the number of warnings.
        for (given, expected, warnings) in [
            ("", "", 0),
            ("TRACES_EXPORTER=console SDK_DISABLED=TRUE", "", 0),
            ("TRACES_EXPORTER=console", "exporter=stdout", 0),
            ("TRACES_EXPORTER=jaeger TRACES_SAMPLER=xray", "", 2),
            (
                "EXPORTER_OTLP_ENDPOINT=http://c:1/base/",
                "exporter=otlp-http endpoint=http://c:1/base/v1/traces",
                0,
            ),
            (
                "EXPORTER_OTLP_ENDPOINT=http://a EXPORTER_OTLP_TRACES_ENDPOINT=http://b/t",
                "exporter=otlp-http endpoint=http://b/t",
                0,
            ),
            (
                "EXPORTER_OTLP_ENDPOINT=http://c:1 EXPORTER_OTLP_PROTOCOL=grpc",
                "exporter=otlp-grpc endpoint=http://c:1",
                0,
            ),
            (
                "EXPORTER_OTLP_ENDPOINT=http://c TRACES_EXPORTER=none",
                "exporter=off",
                0,
            ),
            (
                "TRACES_EXPORTER=zipkin EXPORTER_ZIPKIN_ENDPOINT=http://z SERVICE_NAME=s",
                "exporter=zipkin endpoint=http://z service_name=s",
                0,
            ),
            (
                "TRACES_SAMPLER=parentbased_traceidratio TRACES_SAMPLER_ARG=0.25",
                "sampler=parent ratio=0.25",
                0,
            ),
            (
                "TRACES_SAMPLER=traceidratio TRACES_SAMPLER_ARG=7",
                "sampler=ratio",
                1,
            ),
        ] {
            let pairs = given.split(' ').filter_map(|pair| pair.split_once('='));
            let pairs = pairs.map(|(name, value)| (format!("OTEL_{name}"), value.to_owned()));
            let read = OtelSettings::read(&pairs.collect::<Vec<_>>());
            let set = read.assignments.iter().map(|one| match &one.raw {
                Raw::Text(text) => format!("{}={text}", &one.path["tracing.".len()..]),
                other => panic!("{other:?}"),
            });
            let set = set.collect::<Vec<_>>().join(" ");
            assert_eq!(
                (&*set, read.warnings.len()),
                (expected, warnings),
                "{given}"
            );
        }
    }
}
