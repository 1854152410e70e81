//! The keys of a profile that logs in with Kerberos.

use streambus_auth::files;
use streambus_client::security::{Kerberos, KerberosCredentials, Login};
use streambus_gssapi::Keytab;

use super::{ProfileFault, ProfileFile};

impl ProfileFile {
    /// The keys of its principal, if it names a keytab.
    pub(super) fn keytab(&self) -> Result<Option<Keytab>, ProfileFault> {
        let Some(path) = self.path("keytab_file")? else {
            return Ok(None);
        };
        let own =
            Keytab::parse(&files::read(&path)?).and_then(|it| it.of_client(self.text("user")));
        own.map(Some)
            .map_err(|reason| ProfileFault::Keytab(path, reason))
    }

    pub(super) fn kerberos_login(&self) -> Result<Login, ProfileFault> {
        if self
            .text("password")
            .or(self.text("password_file"))
            .is_some()
        {
            return Err(ProfileFault::Value {
                key: "the password".to_owned(),
                rule: "be left out with GSSAPI; run kinit, or set keytab_file",
            });
        }
        self.keytab()?;
        let mut settings = Kerberos::default();
        settings.principal = self.text("user").map(str::to_owned);
        settings.service_name = self.text("service_name").map(str::to_owned);
        settings.credentials = match (self.path("keytab_file")?, self.text("ticket_cache")) {
            (Some(path), _) => KerberosCredentials::KeytabFile(path),
            (None, Some(name)) => KerberosCredentials::Cache(name.to_owned()),
            (None, None) => KerberosCredentials::DefaultCache,
        };
        Ok(Login::kerberos(settings))
    }
}
