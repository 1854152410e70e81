//! A client of the schema registry's REST API. It works with other registries too.

use serde_json::Value;
use streambus_client::security::Security;
use streambus_schemas::subjects::{escaped, references};
use streambus_schemas::{Format, Reference, Schema, SchemaError, SchemaId, dependencies};
use streambus_terminal::http::{HttpClient, Url};
use streambus_terminal::output::plain;
use streambus_terminal::profile;

use crate::CliError;

/// The variable that names the registry.
const VARIABLE: &str = "STREAMBUS_REGISTRY";
/// From a broker's port to its admin port: 9092 to 9644, and likewise in `streambus dev`.
const ADMIN_DISTANCE: u16 = 552;

/// A request that the registry has refused.
pub(crate) struct RegistryRefusal {
    pub(crate) status: u16,
    /// Confluent's code.
    pub(crate) code: i64,
    message: String,
}

impl From<RegistryRefusal> for CliError {
    fn from(refusal: RegistryRefusal) -> CliError {
        let remedy = match refusal.code {
            40101 => "; give a --profile with a login",
            40401 => " `streambus schema list` shows the subjects",
            _ => "",
        };
        CliError::Refused(format!("{}{remedy}", plain(&refusal.message)))
    }
}

impl From<SchemaError> for CliError {
    fn from(error: SchemaError) -> CliError {
        CliError::Refused(format!("a schema of the registry can't be used: {error}"))
    }
}

/// One connection, which the first call opens.
pub struct RegistryClient {
    http: HttpClient,
    url: String,
    /// The flag that names another registry.
    flag: &'static str,
}

/// The registry on the admin port of the first broker.
fn beside(bootstrap: &str, has_tls: bool) -> Option<String> {
    let (host, port) = bootstrap.split(',').next()?.trim().rsplit_once(':')?;
    let port = port.parse::<u16>().ok()?.checked_add(ADMIN_DISTANCE)?;
    let scheme = if has_tls { "https" } else { "http" };
    Some(format!("{scheme}://{host}:{port}/registry"))
}

impl RegistryClient {
    /// The registry that the flag, the variable or the profile names, or else that of the broker.
    ///
    /// # Errors
    /// [`CliError::Refused`] for a wrong URL or profile.
    pub fn new(flag: Option<&str>, bootstrap: &str) -> Result<RegistryClient, CliError> {
        let own = profile::current_http()?;
        let security = profile::current()?.security;
        let mut sources = [
            std::env::var(VARIABLE).ok().filter(|url| !url.is_empty()),
            own.registry,
        ];
        if profile::is_flagged() {
            sources.reverse();
        }
        let named = flag
            .map(str::to_owned)
            .or(sources.into_iter().flatten().next());
        RegistryClient::at(named, "--registry", bootstrap, security, own.authorization)
    }

    /// The registry at `named`, which `flag` gives, or else that of the broker.
    pub(crate) fn at(
        named: Option<String>,
        flag: &'static str,
        bootstrap: &str,
        security: Security,
        authorization: Option<String>,
    ) -> Result<RegistryClient, CliError> {
        let is_guessed = named.is_none();
        let url = named.or_else(|| beside(bootstrap, security.tls.is_some()));
        let url = url.ok_or_else(|| {
            CliError::Refused(format!(
                "{bootstrap} leads to no schema registry; {flag} names one"
            ))
        })?;
        let parts = Url::parse(&url).map_err(|why| {
            CliError::Refused(format!(
                "the registry's URL is refused: {why}; write it as http://127.0.0.1:8081"
            ))
        })?;
        let http = HttpClient::new(parts, security.tls, authorization, is_guessed);
        let http = http.with_tickets(security.login);
        Ok(RegistryClient { http, url, flag })
    }

    /// Sends a request. The outer error says that no registry has answered.
    pub(crate) fn attempt(
        &mut self,
        method: &str,
        path: &str,
        body: Option<&Value>,
    ) -> Result<Result<Value, RegistryRefusal>, CliError> {
        let failed = |why: &dyn std::fmt::Display| {
            CliError::Refused(format!(
                "cannot ask the schema registry at {}: {why}; {} names another",
                self.url, self.flag
            ))
        };
        let body = body.map_or_default(Value::to_string);
        let (status, bytes) = self
            .http
            .exchange(method, path, &body)
            .map_err(|error| failed(&error))?;
        let answer = serde_json::from_slice::<Value>(&bytes).ok();
        let code = answer
            .as_ref()
            .and_then(|answer| answer["error_code"].as_i64());
        match (status, answer, code) {
            (200, Some(answer), _) => Ok(Ok(answer)),
            (400.., Some(answer), Some(code)) if code != 404 => Ok(Err(RegistryRefusal {
                status,
                code,
                message: answer["message"].as_str().unwrap_or("refused").to_owned(),
            })),
            _ => Err(failed(&format!(
                "the answer has the status {status}, and is not a registry's"
            ))),
        }
    }

    /// Sends a request that must succeed. `path` begins with a slash.
    pub(crate) fn call(
        &mut self,
        method: &str,
        path: &str,
        body: Option<&Value>,
    ) -> Result<Value, CliError> {
        Ok(self.attempt(method, path, body)??)
    }

    /// As [`RegistryClient::call`]. `None` if the registry does not have what the path names.
    pub(crate) fn find(
        &mut self,
        method: &str,
        path: &str,
        body: Option<&Value>,
    ) -> Result<Option<Value>, CliError> {
        match self.attempt(method, path, body)? {
            Err(refusal) if refusal.status == 404 => Ok(None),
            answer => Ok(Some(answer?)),
        }
    }

    /// The schema of an id. `subject` may be empty; it selects the context.
    ///
    /// # Errors
    /// [`CliError::Refused`] if the registry does not answer, or the schema cannot be parsed.
    pub fn schema_by_id(
        &mut self,
        id: SchemaId,
        subject: &str,
    ) -> Result<Option<Schema>, CliError> {
        let answer = self.find("GET", &path_of(id, subject), None)?;
        answer
            .map(|answer| self.parse(subject, &answer))
            .transpose()
    }

    /// The id and the schema of a version, which is a number or `latest`.
    ///
    /// # Errors
    /// As [`RegistryClient::schema_by_id`], and if there is no such version.
    pub fn schema_of(&mut self, subject: &str, version: &str) -> Result<(i32, Schema), CliError> {
        let path = format!(
            "/subjects/{}/versions/{}",
            escaped(subject),
            escaped(version)
        );
        let answer = self.call("GET", &path, None)?;
        let id = answer["id"].as_i64().and_then(|id| i32::try_from(id).ok());
        let id =
            id.ok_or_else(|| CliError::Refused(format!("{} answers without an id", self.url)))?;
        // An alias may lead to another context.
        let subject = answer["subject"].as_str().unwrap_or(subject);
        Ok((id, self.parse(subject, &answer)?))
    }

    fn parse(&mut self, subject: &str, answer: &Value) -> Result<Schema, CliError> {
        let text = |answer: &Value| answer["schema"].as_str().unwrap_or_default().to_owned();
        let others = dependencies(&references(subject, answer), |one: &Reference| {
            let path = format!(
                "/subjects/{}/versions/{}?deleted=true",
                escaped(&one.subject),
                one.version
            );
            let found = self.call("GET", &path, None)?;
            Ok::<_, CliError>((text(&found), references(&one.subject, &found)))
        })?;
        let format = answer["schemaType"]
            .as_str()
            .map(str::parse::<Format>)
            .transpose();
        let format = format.map_err(CliError::refused)?.unwrap_or_default();
        Ok(Schema::parse_stored(format, &text(answer), &others)?)
    }
}

/// Where the schema of an id is.
pub(crate) fn path_of(id: SchemaId, subject: &str) -> String {
    match id {
        SchemaId::Guid(guid) => format!("/schemas/guids/{guid}"),
        SchemaId::Number(id) if subject.is_empty() => format!("/schemas/ids/{id}"),
        SchemaId::Number(id) => format!("/schemas/ids/{id}?subject={}", escaped(subject)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_registry_is_beside_the_first_broker() {
        assert_eq!(
            beside("[::1]:9092,b:1", true).unwrap(),
            "https://[::1]:9644/registry"
        );
        assert_eq!(beside("a:65535", false), None);
    }
}
