//! What a port of a Service speaks, as far as its `appProtocol`, its name or its number tells.

use super::service::{Protocol, Service, ServicePort};

/// The name that IANA has for a protocol, other names for it, and its usual ports.
const KNOWN: &[(&str, &[&str], &[u16])] = &[
    ("https", &["websecure", "kubernetes.io/wss"], &[443, 8443]),
    ("http", &["web", "kubernetes.io/ws"], &[80, 8080]),
    ("tls", &[], &[465, 636, 853, 993, 995, 6443, 8883]),
    ("ssh", &[], &[22]),
    ("smb", &["samba"], &[445]),
    ("nfs", &[], &[2049]),
    ("afpovertcp", &["afp"], &[548]),
    ("ftp", &[], &[21]),
    ("ipp", &["cups"], &[631]),
    ("printer", &["lpd"], &[515]),
    ("rfb", &["vnc"], &[5900]),
    ("rdp", &[], &[3389]),
    ("mqtt", &[], &[1883]),
    ("postgresql", &["postgres"], &[5432]),
    ("mysql", &[], &[3306]),
    ("redis", &[], &[6379]),
    ("imap", &[], &[143]),
    ("domain", &["dns"], &[53]),
];

impl Service {
    /// What one of its ports speaks. Over UDP only DNS is known.
    pub fn application(&self, port: &ServicePort) -> Option<&'static str> {
        let named = |word: &str| {
            KNOWN.iter().find(|(name, others, _)| *name == word || others.contains(&word))
        };
        let known = match self.naming.as_ref().and_then(|it| it.protocols.get(&port.name)) {
            Some(protocol) => named(&protocol.to_lowercase()),
            // Charts call every port `http`, so a number says more.
            None => KNOWN
                .iter()
                .find(|(.., ports)| ports.contains(&port.port))
                .or_else(|| named(&port.name)),
        };
        let (name, ..) = known?;
        (port.protocol == Protocol::Tcp || (*name, port.protocol) == ("domain", Protocol::Udp))
            .then_some(name)
    }
}
