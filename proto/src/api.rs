//! The keys, versions and header formats of all APIs.

include!(concat!(env!("OUT_DIR"), "/apis.rs"));

/// The properties of an API, from its message table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ApiInfo {
    /// Kafka's name.
    pub name: &'static str,
    /// The first version in the table.
    pub first: i16,
    /// The last version in the table.
    pub last: i16,
    /// The first flexible version, or `i16::MAX` if there is none.
    pub flexible_from: i16,
}

impl ApiKey {
    /// Whether it is an API of StreamBus that Kafka does not have. Their keys start at 10,000.
    pub fn is_own(self) -> bool {
        self as i16 >= 10_000
    }

    /// Finds an API by its key.
    pub fn from_i16(key: i16) -> Option<ApiKey> {
        ApiKey::ALL.iter().copied().find(|api| *api as i16 == key)
    }

    /// Whether the header of a request of this version has tagged fields (header version 2).
    pub fn request_is_flexible(self, version: i16) -> bool {
        version >= self.info().flexible_from
    }

    /// Whether the header of a response of this version has tagged fields (header version 1).
    ///
    /// `ApiVersions` never has, because clients must be able to read its response before they know
    /// the broker's version.
    pub fn response_is_flexible(self, version: i16) -> bool {
        self != ApiKey::ApiVersions && self.request_is_flexible(version)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn headers_follow_the_message_but_for_api_versions() {
        // Proves the header rule and its one exception.
        assert!(ApiKey::ApiVersions.request_is_flexible(3));
        assert!(!ApiKey::ApiVersions.response_is_flexible(3));
        assert!(ApiKey::Metadata.response_is_flexible(9));
        assert!(!ApiKey::Metadata.response_is_flexible(8));
        assert_eq!(ApiKey::from_i16(4), None);
    }
}
