//! What a certificate says about its holder.

use std::fmt::Write;
use x509_parser::objects::{oid_registry, oid2abbrev};
use x509_parser::prelude::{AttributeTypeAndValue, FromDer, GeneralName, X509Certificate};

/// Whom a broker's certificate is for. Without the cluster, a CA of a whole company would let the brokers of each
/// cluster into all others.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BrokerName {
    /// Any name that all brokers of one cluster share, and no others.
    pub cluster: String,
    /// The broker's id.
    pub id: u32,
}

impl BrokerName {
    /// The URI among the alternative names of the certificate.
    pub(crate) fn uri(&self) -> String {
        format!("urn:mq:{}:broker:{}", self.cluster, self.id)
    }

    fn parse(uri: &str) -> Option<BrokerName> {
        let (cluster, id) = uri.strip_prefix("urn:mq:")?.split_once(":broker:")?;
        Some(BrokerName { cluster: cluster.to_owned(), id: id.parse().ok()? })
    }
}

/// The names and the expiry of a certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Certificate {
    /// The subject as in RFC 2253, e.g. `CN=alice,OU=billing,O=Example`.
    pub subject: String,
    /// The subject's common name, if it has exactly one.
    pub common_name: Option<String>,
    /// The alternative names: `DNS:host`, `URI:uri` and `EMAIL:address`.
    pub alternative_names: Vec<String>,
    /// The end of its validity, in ms since the Unix epoch.
    pub expires_at_ms: i64,
}

impl Certificate {
    /// Reads a certificate in DER. `None`: it is malformed.
    pub(crate) fn parse(der: &[u8]) -> Option<Certificate> {
        let (_, parsed) = X509Certificate::from_der(der).ok()?;
        let parts = parsed.subject().iter().map(|part| Vec::from_iter(part.iter().map(attribute)).join("+"));
        let mut parts = Vec::from_iter(parts);
        parts.reverse();
        let common_name = match Vec::from_iter(parsed.subject().iter_common_name())[..] {
            [only] => only.as_str().ok().map(str::to_owned),
            _ => None,
        };
        let names = parsed.subject_alternative_name().ok()?;
        let names = names.iter().flat_map(|names| &names.value.general_names).filter_map(|name| match name {
            GeneralName::DNSName(host) => Some(format!("DNS:{host}")),
            GeneralName::URI(uri) => Some(format!("URI:{uri}")),
            GeneralName::RFC822Name(address) => Some(format!("EMAIL:{address}")),
            _ => None,
        });
        Some(Certificate {
            subject: parts.join(","),
            common_name,
            alternative_names: names.collect(),
            expires_at_ms: parsed.validity().not_after.timestamp().saturating_mul(1_000),
        })
    }

    /// The broker that the certificate is for; `None`: it is not a broker's.
    pub fn broker(&self) -> Option<BrokerName> {
        self.alternative_names.iter().find_map(|name| BrokerName::parse(name.strip_prefix("URI:")?))
    }
}

/// One `type=value` of a subject. Separators in the value are escaped, or its holder could forge a further part.
fn attribute(attribute: &AttributeTypeAndValue<'_>) -> String {
    let oid = attribute.attr_type();
    let mut text = oid2abbrev(oid, oid_registry()).map_or_else(|_| oid.to_id_string(), str::to_owned) + "=";
    let Ok(value) = attribute.as_str() else {
        text.push('#');
        attribute.as_slice().iter().for_each(|byte| _ = write!(text, "{byte:02x}"));
        return text;
    };
    for character in value.chars() {
        text.extend(",+=\"\\<>;#".contains(character).then_some('\\'));
        text.push(character);
    }
    text
}

#[cfg(test)]
mod tests {
    //! Subjects as rules see them.

    use super::Certificate;
    use rcgen::{CertificateParams, DistinguishedName, DnType, KeyPair};

    #[test]
    fn a_subject_begins_with_its_last_part_and_no_value_can_forge_one() {
        let mut params = CertificateParams::default();
        params.distinguished_name = DistinguishedName::new();
        params.distinguished_name.push(DnType::OrganizationName, "x,CN=admin");
        params.distinguished_name.push(DnType::CommonName, "eve");
        let signed = params.self_signed(&KeyPair::generate().unwrap()).unwrap();
        let certificate = Certificate::parse(signed.der()).unwrap();
        assert_eq!(certificate.subject, r"CN=eve,O=x\,CN\=admin");
        assert_eq!((certificate.common_name.as_deref(), certificate.broker()), (Some("eve"), None));
    }
}
