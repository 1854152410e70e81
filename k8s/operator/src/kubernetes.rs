//! The Kubernetes API, with objects as plain JSON.

use std::convert::Infallible;
use std::pin::pin;
use std::time::Duration;

use base64::Engine as _;
use futures_util::StreamExt as _;
use http::{Method, Request, header::CONTENT_TYPE};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Value, json};
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

use crate::error::Error;

/// The longest wait for an answer.
const ANSWER_WITHIN: Duration = Duration::from_secs(20);
/// The server ends a watch after this time. One that lasts longer has lost its connection.
const WATCH_FOR: Duration = Duration::from_secs(280);
const WATCH_AGAIN_AFTER: Duration = Duration::from_secs(2);
const PAGE_ITEMS_MAX: u32 = 500;
const JSON: &str = "application/json";

/// A kind of object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Kind {
    pub(crate) api_version: &'static str,
    pub(crate) name: &'static str,
}

impl Kind {
    pub(crate) const CLUSTER: Kind = Kind::own("StreamBusCluster");
    pub(crate) const CLAIM: Kind = Kind::new("v1", "PersistentVolumeClaim");
    pub(crate) const CONFIG_MAP: Kind = Kind::new("v1", "ConfigMap");
    pub(crate) const EVENT: Kind = Kind::new("v1", "Event");
    pub(crate) const POD: Kind = Kind::new("v1", "Pod");
    pub(crate) const SECRET: Kind = Kind::new("v1", "Secret");
    pub(crate) const SERVICE: Kind = Kind::new("v1", "Service");
    pub(crate) const ACCOUNT: Kind = Kind::new("v1", "ServiceAccount");
    pub(crate) const SET: Kind = Kind::new("apps/v1", "StatefulSet");
    pub(crate) const BUDGET: Kind = Kind::new("policy/v1", "PodDisruptionBudget");
    pub(crate) const POLICY: Kind = Kind::new("networking.k8s.io/v1", "NetworkPolicy");
    pub(crate) const LEASE: Kind = Kind::new("coordination.k8s.io/v1", "Lease");

    const fn new(api_version: &'static str, name: &'static str) -> Kind {
        Kind { api_version, name }
    }

    /// A resource of the operator.
    pub(crate) const fn own(name: &'static str) -> Kind {
        Kind::new("streambus.io/v1alpha1", name)
    }

    /// The path of all objects.
    fn path(self, namespace: Option<&str>) -> String {
        let root = if self.api_version == "v1" {
            "api"
        } else {
            "apis"
        };
        let scope =
            namespace.map_or_else(String::new, |name| format!("/namespaces/{}", escaped(name)));
        let stem = self.name.to_lowercase().replace("policy", "policie");
        format!("/{root}/{}{scope}/{stem}s", self.api_version)
    }

    fn path_of(self, object: &Value) -> String {
        let all = self.path(Some(object.namespace()));
        format!("{all}/{}", escaped(object.name()))
    }
}

/// The fields that all objects have. One that is missing reads as empty.
pub(crate) trait Object {
    /// The text at a JSON pointer.
    fn text(&self, pointer: &str) -> &str;
    /// The array at a JSON pointer.
    fn items(&self, pointer: &str) -> &[Value];
    fn annotation(&self, key: &str) -> &str;

    fn name(&self) -> &str {
        self.text("/metadata/name")
    }

    fn namespace(&self) -> &str {
        self.text("/metadata/namespace")
    }

    fn uid(&self) -> &str {
        self.text("/metadata/uid")
    }

    fn is_deleting(&self) -> bool {
        !self.text("/metadata/deletionTimestamp").is_empty()
    }

    fn condition(&self, name: &str) -> Option<&Value> {
        let mut all = self.items("/status/conditions").iter();
        all.find(|condition| condition["type"] == name)
    }
}

impl Object for Value {
    fn text(&self, pointer: &str) -> &str {
        self.pointer(pointer).and_then(Value::as_str).unwrap_or("")
    }

    fn items(&self, pointer: &str) -> &[Value] {
        let array = self.pointer(pointer).and_then(Value::as_array);
        array.map_or(&[], Vec::as_slice)
    }

    fn annotation(&self, key: &str) -> &str {
        self["metadata"]["annotations"][key].as_str().unwrap_or("")
    }
}

/// Text as one part of a path or a query.
pub(crate) fn escaped(text: &str) -> String {
    const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.');
    utf8_percent_encode(text, ESCAPED).to_string()
}

/// One value of a Secret. It has no `Debug`, so that it reaches no log.
pub(crate) struct SecretValue {
    pub(crate) text: String,
    /// Changes whenever the Secret does.
    pub(crate) version: String,
}

impl SecretValue {
    /// The text without the byte order mark and the line end that an editor adds.
    pub(crate) fn line(&self) -> &str {
        let text = self.text.trim_start_matches('\u{feff}');
        text.trim_end_matches(['\r', '\n'])
    }
}

/// A connection to the API server.
pub(crate) struct Kubernetes {
    client: kube::Client,
}

impl Kubernetes {
    pub(crate) async fn connect() -> Result<Kubernetes, Error> {
        // Never the default kubeconfig: it may name a cluster that nobody meant.
        let config = if std::env::var_os("KUBECONFIG").is_some() {
            let options = kube::config::KubeConfigOptions::default();
            let config = kube::Config::from_kubeconfig(&options).await;
            config.map_err(|error| error.to_string())
        } else {
            kube::Config::incluster().map_err(|error| error.to_string())
        };
        let client = config
            .and_then(|config| kube::Client::try_from(config).map_err(|error| error.to_string()));
        let client = client.map_err(|why| {
            Error::Kubernetes(format!(
                "cannot find the API server: {why}; run in a Pod, or set KUBECONFIG"
            ))
        })?;
        Ok(Kubernetes { client })
    }

    /// The namespace of the operator itself.
    pub(crate) fn own_namespace(&self) -> &str {
        self.client.default_namespace()
    }

    /// `None` if there is no such object.
    async fn send(
        &self,
        method: Method,
        path: &str,
        body: Option<(&str, &Value)>,
    ) -> Result<Option<Value>, Error> {
        let what = path.split('?').next().unwrap_or(path);
        let failed = |why: &str| Error::Kubernetes(format!("{method} {what}: {why}"));
        let request = Request::builder().method(&method).uri(path);
        let request = match body {
            Some((format, body)) => request
                .header(CONTENT_TYPE, format)
                .body(body.to_string().into_bytes()),
            None => request.body(Vec::new()),
        };
        let request = request.map_err(|error| failed(&error.to_string()))?;
        match timeout(ANSWER_WITHIN, self.client.request::<Value>(request)).await {
            Ok(Ok(answer)) => Ok(Some(answer)),
            Ok(Err(kube::Error::Api(status))) if status.code == 404 => Ok(None),
            Ok(Err(kube::Error::Api(status))) => Err(failed(&status.message)),
            Ok(Err(error)) => Err(failed(&error.to_string())),
            Err(_) => Err(failed("the API server did not answer")),
        }
    }

    async fn change(
        &self,
        method: Method,
        path: &str,
        format: &str,
        body: &Value,
    ) -> Result<Value, Error> {
        let answer = self.send(method, path, Some((format, body))).await?;
        answer.ok_or_else(|| Error::Kubernetes(format!("{path} does not exist")))
    }

    /// The version of the API server, such as `v1.35.2-eks-1`. Every account may read it.
    pub(crate) async fn version(&self) -> Result<String, Error> {
        let answer = self.send(Method::GET, "/version", None).await?;
        Ok(answer.unwrap_or_default().text("/gitVersion").to_owned())
    }

    pub(crate) async fn has_storage_class(&self, name: &str) -> Result<bool, Error> {
        let path = format!("/apis/storage.k8s.io/v1/storageclasses/{}", escaped(name));
        Ok(self.send(Method::GET, &path, None).await?.is_some())
    }

    pub(crate) async fn get(
        &self,
        kind: Kind,
        namespace: &str,
        name: &str,
    ) -> Result<Option<Value>, Error> {
        let path = format!("{}/{}", kind.path(Some(namespace)), escaped(name));
        self.send(Method::GET, &path, None).await
    }

    /// The objects with these labels, in one namespace or in all.
    pub(crate) async fn list(
        &self,
        kind: Kind,
        namespace: Option<&str>,
        labels: &str,
    ) -> Result<Vec<Value>, Error> {
        let (all, labels) = (kind.path(namespace), escaped(labels));
        let (mut found, mut next) = (Vec::new(), String::new());
        loop {
            let path =
                format!("{all}?limit={PAGE_ITEMS_MAX}&labelSelector={labels}&continue={next}");
            let page = self.send(Method::GET, &path, None).await?.ok_or_else(|| {
                Error::Kubernetes(format!(
                    "the API server knows no {}; apply the operator's definitions",
                    kind.name
                ))
            })?;
            found.extend_from_slice(page.items("/items"));
            next = escaped(page.text("/metadata/continue"));
            if next.is_empty() {
                return Ok(found);
            }
        }
    }

    pub(crate) async fn secret(
        &self,
        namespace: &str,
        name: &str,
        key: &str,
    ) -> Result<SecretValue, Error> {
        let secret = self.get(Kind::SECRET, namespace, name).await?;
        let secret = secret
            .ok_or_else(|| Error::Invalid(format!("there is no Secret {name}; create it")))?;
        let decoded = |text| base64::engine::general_purpose::STANDARD.decode(text).ok();
        let text = secret["data"][key].as_str().and_then(decoded);
        let text = text.and_then(|bytes| String::from_utf8(bytes).ok());
        Ok(SecretValue {
            text: text.ok_or_else(|| {
                Error::Invalid(format!(
                    "the Secret {name} has no text under the key {key}; add it"
                ))
            })?,
            version: format!("{name}/{key}/{}", secret.text("/metadata/resourceVersion")),
        })
    }

    pub(crate) async fn create(&self, kind: Kind, object: &Value) -> Result<Value, Error> {
        let path = kind.path(Some(object.namespace()));
        self.change(Method::POST, &path, JSON, object).await
    }

    /// Creates or changes an object. It loses the fields that only an earlier call set.
    pub(crate) async fn apply(&self, kind: Kind, object: &Value) -> Result<Value, Error> {
        let path = format!(
            "{}?fieldManager=streambus-operator&force=true",
            kind.path_of(object)
        );
        self.change(Method::PATCH, &path, "application/apply-patch+yaml", object)
            .await
    }

    /// Merges `patch` into an object, unless the object has changed since it was read.
    pub(crate) async fn patch(
        &self,
        kind: Kind,
        object: &Value,
        mut patch: Value,
    ) -> Result<Value, Error> {
        patch["metadata"]["resourceVersion"] = object["metadata"]["resourceVersion"].clone();
        let place = kind.path_of(object);
        self.change(
            Method::PATCH,
            &place,
            "application/merge-patch+json",
            &patch,
        )
        .await
    }

    pub(crate) async fn replace_status(
        &self,
        kind: Kind,
        object: &Value,
        status: &Value,
    ) -> Result<(), Error> {
        let path = format!("{}/status", kind.path_of(object));
        let operations = json!([
            {"op": "test", "path": "/metadata/uid", "value": object.uid()},
            {"op": "add", "path": "/status", "value": status},
        ]);
        let body = Some(("application/json-patch+json", &operations));
        self.send(Method::PATCH, &path, body).await.map(drop)
    }

    /// Deletes this object, and never a newer one of the same name.
    pub(crate) async fn delete(&self, kind: Kind, object: &Value) -> Result<(), Error> {
        let options = json!({"preconditions": {"uid": object.uid()}});
        let path = kind.path_of(object);
        self.send(Method::DELETE, &path, Some((JSON, &options)))
            .await
            .map(drop)
    }

    /// Notifies at each change of these objects, and whenever one may have been missed.
    pub(crate) async fn watch(
        &self,
        kind: Kind,
        namespace: Option<&str>,
        labels: &str,
        changed: &Notify,
    ) -> Infallible {
        let (all, labels, seconds) = (kind.path(namespace), escaped(labels), WATCH_FOR.as_secs());
        let get = |query: String| {
            let request = Request::get(format!("{all}?labelSelector={labels}&{query}"));
            request.body(Vec::new()).map_err(kube::Error::HttpError)
        };
        let follow = async || {
            // Without a version, the server would first send all objects.
            let page: Value = self.client.request(get("limit=1".to_owned())?).await?;
            let since = escaped(page.text("/metadata/resourceVersion"));
            let request = get(format!(
                "watch=true&timeoutSeconds={seconds}&resourceVersion={since}"
            ))?;
            let mut events = pin!(self.client.request_events::<Value>(request).await?);
            changed.notify_one();
            while events.next().await.transpose()?.is_some() {
                changed.notify_one();
            }
            Ok::<(), kube::Error>(())
        };
        loop {
            if let Ok(Err(error)) = timeout(WATCH_FOR + ANSWER_WITHIN, follow()).await {
                tracing::warn!(kind = kind.name, "cannot watch: {error}");
                sleep(ANSWER_WITHIN).await;
            }
            sleep(WATCH_AGAIN_AFTER).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_stays_one_part_of_a_path() {
        assert_eq!(escaped("CN=a b/ü?&*"), "CN%3Da%20b%2F%C3%BC%3F%26%2A");
        let pod = json!({"metadata": {"namespace": "shop", "name": "a.b-0"}});
        assert_eq!(
            Kind::POD.path_of(&pod),
            "/api/v1/namespaces/shop/pods/a.b-0"
        );
        assert_eq!(Kind::SET.path(None), "/apis/apps/v1/statefulsets");
    }

    #[test]
    fn a_password_loses_only_what_an_editor_adds() {
        let (text, version) = ("\u{feff} a b \r\n".to_owned(), String::new());
        assert_eq!(SecretValue { text, version }.line(), " a b ");
    }
}
