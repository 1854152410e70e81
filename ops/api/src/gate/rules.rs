//! Which requests get as far as a login. These rules need only the settings and the headers.
//!
//! A page of another site has two ways to a server that its visitor can reach. It can send a
//! request across sites, which the browser marks with `Origin`. Or it can point its own name at the
//! server's address (DNS rebinding), which shows in `Host`.

use std::net::{IpAddr, SocketAddr};

use axum::http::{HeaderMap, HeaderValue};
use streambus_settings::Config;
use streambus_settings::node::{AnonymousAccess, ConsoleMode};
use streambus_settings::registry::AnonymousRegistry;
use streambus_settings::security::ClientAuth;

use crate::ApiError;

/// What the settings say about one server.
#[derive(Debug, Clone)]
pub(super) struct Rules {
    pub(super) has_acls: bool,
    anonymous: AnonymousAccess,
    /// Whether the node tells its clients apart.
    pub(super) has_users: bool,
    console: ConsoleMode,
    is_loopback: bool,
    /// Where the server listens.
    address: Option<IpAddr>,
    /// The hosts of the listeners whose anonymous clients may use the registry too.
    open_hosts: Vec<String>,
    /// The hosts of the listeners that serve the default tenant.
    default_hosts: Vec<String>,
    /// `admin.hosts`.
    hosts: Vec<String>,
    /// The names that the node gives to clients and other nodes.
    advertised: Vec<String>,
}

/// A request, as far as the rules look at it.
pub(super) struct Visit<'a> {
    pub(super) headers: &'a HeaderMap,
    pub(super) has_tls: bool,
    pub(super) is_anonymous: bool,
    pub(super) is_change: bool,
}

impl Visit<'_> {
    /// A header in lower case. One that is not text matches nothing.
    fn header(&self, name: &str) -> Option<String> {
        let value = self.headers.get(name)?;
        Some(value.to_str().unwrap_or("?").to_ascii_lowercase())
    }
}

fn is_of_a_browser(headers: &HeaderMap) -> bool {
    let agent = headers.get("user-agent").map(HeaderValue::as_bytes);
    let product = agent.and_then(|agent| agent.get(..8));
    ["origin", "referer", "sec-fetch-site"]
        .iter()
        .any(|name| headers.contains_key(*name))
        || product.is_some_and(|it| it.eq_ignore_ascii_case(b"mozilla/"))
}

/// `HOST` of `HOST:PORT`, without the brackets of an IPv6 address.
fn without_port(authority: &str) -> &str {
    let host = match authority.rsplit_once(':') {
        Some((host, port)) if port.bytes().all(|byte| byte.is_ascii_digit()) => host,
        _ => authority,
    };
    host.trim_matches(['[', ']'])
}

/// Whether only this machine reaches a host.
fn is_local(host: &str) -> bool {
    let address = host.trim_matches(['[', ']']).parse::<IpAddr>();
    host == "localhost" || address.is_ok_and(|address| address.to_canonical().is_loopback())
}

/// Whether a listener at this host takes connections to this address.
fn listens_at(host: &str, address: IpAddr) -> bool {
    let host = host.trim_matches(['[', ']']).parse::<IpAddr>();
    host.is_ok_and(|host| {
        host == address || host.is_unspecified() && (host.is_ipv6() || address.is_ipv4())
    })
}

fn open_hosts(settings: &Config, anonymous_is_super: bool) -> Vec<String> {
    let is_on = match settings.registry.anonymous {
        // Such a client can write the registry's topic anyway.
        AnonymousRegistry::Auto => {
            anonymous_is_super && settings.admin.anonymous == AnonymousAccess::Auto
        }
        chosen => chosen == AnonymousRegistry::On,
    };
    let open = settings.listeners.values().filter(|one| {
        is_on
            && one.sasl.0.is_empty()
            && one.tls_client_auth != ClientAuth::Required
            && one.tenant.is_none()
    });
    open.map(|one| one.host.clone()).collect()
}

impl Rules {
    pub(super) fn of(settings: &Config) -> Rules {
        let admin = &settings.admin;
        let security = &settings.security;
        let listeners = settings.listeners.values();
        let has_logins = { listeners.clone() }
            .any(|one| !one.sasl.0.is_empty() || one.tls_client_auth != ClientAuth::None);
        let of_default_tenant = listeners.clone().filter(|one| one.tenant.is_none());
        let anonymous_is_super = security.super_user_names().any(|name| name == "ANONYMOUS");
        let advertised = listeners.flat_map(|one| one.advertised_host.iter().chain([&one.host]));
        let of_cluster = settings.cluster.address.as_deref().map(without_port);
        let advertised = advertised.map(String::as_str).chain(of_cluster);
        Rules {
            has_acls: security.authorize,
            anonymous: admin.anonymous,
            console: admin.console,
            has_users: has_logins
                || (security.authorize && !anonymous_is_super)
                || security.admin_user.is_some()
                || admin.tls_client_auth != ClientAuth::None,
            is_loopback: is_local(without_port(&admin.address)),
            address: without_port(&admin.address).parse().ok(),
            open_hosts: open_hosts(settings, anonymous_is_super),
            default_hosts: of_default_tenant.map(|one| one.host.clone()).collect(),
            hosts: admin
                .hosts
                .0
                .iter()
                .map(|host| host.to_ascii_lowercase())
                .collect(),
            advertised: advertised.map(str::to_ascii_lowercase).collect(),
        }
    }

    pub(super) fn at(&self, address: SocketAddr) -> Rules {
        Rules {
            is_loopback: address.ip().to_canonical().is_loopback(),
            address: Some(address.ip()),
            ..self.clone()
        }
    }

    /// The rules for the registry's routes. They admit strangers if everybody who reaches this
    /// server also reaches a listener that does.
    pub(super) fn of_registry(&self) -> Rules {
        let is_as_reachable = |host: &String| {
            self.is_loopback || self.address.is_some_and(|own| listens_at(host, own))
        };
        let mut rules = self.clone();
        if self.open_hosts.iter().any(is_as_reachable) {
            rules.anonymous = AnonymousAccess::Change;
        }
        rules
    }

    /// What a caller without a login may do. Never `Auto`.
    pub(super) fn anonymous(&self) -> AnonymousAccess {
        match self.anonymous {
            AnonymousAccess::Auto if self.has_users => AnonymousAccess::Refuse,
            AnonymousAccess::Auto if self.is_loopback => AnonymousAccess::Change,
            AnonymousAccess::Auto => AnonymousAccess::Read,
            chosen => chosen,
        }
    }

    /// Whether a caller without a login who connects to this address gets only the cluster's
    /// status, because no listener of the default tenant serves that address. A node that opens its
    /// admin port for probes and metrics must not open its records, users and logs with it.
    pub(super) fn shows_only_status(&self, called: Option<IpAddr>) -> bool {
        let serves = |host: &String| match called {
            // A proxy on this machine makes calls from anywhere look local.
            Some(address) if address.is_loopback() => !is_local(host),
            Some(address) => listens_at(host, address),
            None => false,
        };
        self.anonymous == AnonymousAccess::Auto
            && !self.is_loopback
            && !self.default_hosts.iter().any(serves)
    }

    pub(super) fn is_read_only(&self, headers: &HeaderMap) -> bool {
        self.console == ConsoleMode::ReadOnly && is_of_a_browser(headers)
    }

    pub(super) fn check(&self, visit: &Visit<'_>, any_host: bool) -> Result<(), ApiError> {
        self.check_origin(visit)?;
        // With TLS, the browser has checked the name against the certificate.
        let is_open_here = self.is_loopback && visit.is_anonymous && !any_host;
        if !visit.has_tls && (is_of_a_browser(visit.headers) || is_open_here) {
            self.check_host(visit)?;
        }
        if visit.is_change && self.is_read_only(visit.headers) {
            return Err(ApiError::forbidden(
                "the console of this node is read-only; use the command line, or set admin.console = \"on\"",
            ));
        }
        match self.anonymous() {
            _ if !visit.is_anonymous => Ok(()),
            AnonymousAccess::Refuse => Err(ApiError::unauthenticated(
                "this needs a login: send a user and password (Basic), a token (Bearer), or a client certificate",
            )),
            AnonymousAccess::Read if visit.is_change => Err(ApiError::forbidden(
                "changes without a login are refused at this address; log in, or set admin.anonymous = \"change\" on the node",
            )),
            _ => Ok(()),
        }
    }

    fn check_origin(&self, visit: &Visit<'_>) -> Result<(), ApiError> {
        let is_ours = if let Some(origin) = visit.header("origin") {
            origin.split_once("://").is_some_and(|(_, authority)| {
                visit.header("host").is_some_and(|host| host == authority)
                    || self.hosts.iter().any(|host| host == authority)
            })
        } else {
            let site = visit.header("sec-fetch-site");
            !visit.is_change || matches!(site.as_deref(), None | Some("same-origin" | "none"))
        };
        is_ours.then_some(()).ok_or_else(|| {
            ApiError::forbidden(
                "pages of other sites may not call this server; behind a proxy, add the HOST or HOST:PORT of the page to admin.hosts",
            )
        })
    }

    fn check_host(&self, visit: &Visit<'_>) -> Result<(), ApiError> {
        let Some(authority) = visit.header("host") else {
            return Ok(());
        };
        let host = without_port(&authority);
        let mut known = self.hosts.iter().map(|one| without_port(one));
        let is_ours = host.parse::<IpAddr>().is_ok()
            || host == "localhost"
            || known.any(|one| one == host)
            || self.advertised.iter().any(|one| one == host);
        is_ours.then_some(()).ok_or_else(|| {
            ApiError::forbidden(format!(
                "this server does not know the name {host:?}; use its address, or add the name to admin.hosts"
            ))
        })
    }
}

#[cfg(test)]
mod tests {
    use axum::http::HeaderName;

    use super::*;

    /// The status of a request with headers such as `host=a origin=b`.
    fn status(settings: &Config, is_change: bool, headers: &str) -> u16 {
        let pairs = headers.split(' ').filter_map(|word| word.split_once('='));
        let headers: HeaderMap = pairs
            .map(|(name, value)| (name.parse::<HeaderName>().unwrap(), value.parse().unwrap()))
            .collect();
        let visit = Visit {
            has_tls: headers.contains_key("tls"),
            is_anonymous: !headers.contains_key("authorization"),
            headers: &headers,
            is_change,
        };
        let checked = Rules::of(settings).check(&visit, headers.contains_key("any-host"));
        checked.map_or_else(|error| error.status.as_u16(), |()| 200)
    }

    #[test]
    fn the_registry_is_no_more_open_than_a_listener() {
        use AnonymousRegistry::{Auto, Off, On};
        for (choice, super_user, listener, server, is_open) in [
            (Auto, "ANONYMOUS", "0.0.0.0", "10.0.0.1:1", true),
            (Auto, "ann", "0.0.0.0", "10.0.0.1:1", false),
            (Off, "ANONYMOUS", "0.0.0.0", "10.0.0.1:1", false),
            (On, "ann", "localhost", "127.0.0.1:1", true),
            (On, "ann", "10.0.0.1", "10.0.0.1:1", true),
            (On, "ann", "10.0.0.1", "0.0.0.0:1", false),
            (On, "ann", "127.0.0.1", "10.0.0.1:1", false),
            (On, "ann", "0.0.0.0", "[::]:1", false),
        ] {
            let mut settings = Config::default();
            settings.registry.anonymous = choice;
            settings.security.admin_user = Some("admin".to_owned());
            settings.security.super_users = Some(super_user.to_owned());
            for has_login in [false, true] {
                let main = settings.listeners.get_mut("main").unwrap();
                main.host = listener.to_owned();
                main.sasl.0.extend(has_login.then(|| "PLAIN".to_owned()));
                let rules = Rules::of(&settings).at(server.parse().unwrap());
                assert_eq!(rules.anonymous(), AnonymousAccess::Refuse);
                let admits = rules.of_registry().anonymous() != AnonymousAccess::Refuse;
                assert_eq!(
                    admits,
                    is_open && !has_login,
                    "{choice:?} {listener} {server}"
                );
            }
        }
    }

    #[test]
    fn a_stranger_gets_more_than_the_status_only_where_a_listener_serves_the_default_tenant() {
        // Each row: the server, the address called, the listener, its tenant, and the verdict.
        for (server, called, listener, tenant, only_status) in [
            ("127.0.0.1:1", "127.0.0.1", "localhost", None, false),
            ("127.0.0.1:1", "127.0.0.1", "0.0.0.0", Some("shop"), false),
            ("0.0.0.0:1", "10.0.0.1", "127.0.0.1", None, true),
            ("0.0.0.0:1", "127.0.0.1", "127.0.0.1", None, true),
            ("0.0.0.0:1", "10.0.0.1", "0.0.0.0", None, false),
            ("0.0.0.0:1", "127.0.0.1", "10.0.0.1", None, false),
            ("0.0.0.0:1", "10.0.0.1", "10.0.0.1", None, false),
            ("0.0.0.0:1", "192.0.2.1", "10.0.0.1", None, true),
            ("0.0.0.0:1", "10.0.0.1", "0.0.0.0", Some("shop"), true),
            ("0.0.0.0:1", "127.0.0.1", "0.0.0.0", Some("shop"), true),
            ("[::]:1", "2001:db8::1", "0.0.0.0", None, true),
            ("[::]:1", "10.0.0.1", "::", None, false),
        ] {
            let mut settings = Config::default();
            settings.admin.address = server.to_owned();
            let main = settings.listeners.get_mut("main").unwrap();
            main.host = listener.to_owned();
            main.tenant = tenant.map(str::to_owned);
            let found = Rules::of(&settings).shows_only_status(called.parse().ok());
            assert_eq!(
                found, only_status,
                "{server} {called} {listener} {tenant:?}"
            );
            settings.admin.anonymous = AnonymousAccess::Read;
            assert!(!Rules::of(&settings).shows_only_status(called.parse().ok()));
        }
    }

    #[test]
    fn pages_of_other_sites_and_rebound_names_are_refused() {
        let mut settings = Config::default();
        settings
            .admin
            .hosts
            .0
            .push("Console.Example:8443".to_owned());
        for (headers, expected) in [
            ("", 200),
            ("host=127.0.0.1:9644", 200),
            ("host=[::1]:9644 origin=http://[::1]:9644", 200),
            ("host=[::1]", 200),
            ("host=LOCALHOST:1 origin=http://localhost:1", 200),
            ("host=localhost:1 origin=http://localhost:2", 403),
            ("host=localhost:1 origin=null", 403),
            (
                "host=localhost:1 origin=http://other.example authorization=x",
                403,
            ),
            ("host=localhost:1 sec-fetch-site=same-site", 403),
            ("host=localhost:1 sec-fetch-site=same-origin", 200),
            ("host=localhost:1 origin=https://console.example:8443", 200),
            ("host=localhost:1 origin=https://console.example", 403),
            ("host=console.example", 200),
            ("host=other.example origin=http://other.example", 403),
            ("host=other.example origin=https://other.example tls=", 200),
            ("host=127.0.0.1.other.example", 403),
            ("host=other.example", 403),
            ("host=other.example authorization=x", 200),
            ("host=other.example any-host=", 200),
            ("host=other.example any-host= user-agent=Mozilla/5.0", 403),
        ] {
            assert_eq!(status(&settings, true, headers), expected, "{headers}");
        }
        settings.admin.address = "0.0.0.0:9644".to_owned();
        assert_eq!(status(&settings, false, "host=node-0.example"), 200);
        assert_eq!(
            status(&settings, false, "host=a.example user-agent=Mozilla/5.0"),
            403
        );
    }

    #[test]
    fn who_needs_a_login_follows_from_the_settings() {
        use AnonymousAccess::{Auto, Change, Read, Refuse};
        // Each row: the address, the setting, ACLs, and the status of a read and of a change.
        for (address, anonymous, authorize, expected) in [
            ("127.0.0.1:1", Auto, false, [200, 200]),
            ("[::1]:1", Auto, false, [200, 200]),
            ("0.0.0.0:1", Auto, false, [200, 403]),
            ("0.0.0.0:1", Change, false, [200, 200]),
            ("127.0.0.1:1", Read, false, [200, 403]),
            ("127.0.0.1:1", Refuse, false, [401, 401]),
            ("127.0.0.1:1", Auto, true, [401, 401]),
            ("127.0.0.1:1", Read, true, [200, 403]),
        ] {
            let mut settings = Config::default();
            (settings.admin.address, settings.admin.anonymous) = (address.to_owned(), anonymous);
            settings.security.authorize = authorize;
            let found = [false, true].map(|is_change| status(&settings, is_change, ""));
            assert_eq!(found, expected, "{address} {anonymous:?} {authorize}");
            assert_eq!(status(&settings, true, "authorization=x"), 200);
        }
        // A listener with SASL must not be open through HTTP, also without ACLs.
        let mut settings = Config::default();
        let listener = settings.listeners.entry("main".to_owned()).or_default();
        listener.sasl.0.push("PLAIN".to_owned());
        assert_eq!(status(&settings, false, ""), 401);
    }
}
