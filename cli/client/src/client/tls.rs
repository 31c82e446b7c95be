//! TLS towards the server: only the fleet's own CA counts, no other root does.

use remuda_tls::Trust;
use rustls::{ClientConfig, RootCertStore};
use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject;

use crate::client::connection::Connection;
use crate::common::failure::{Context, Failure};

pub fn client_config(connection: &Connection) -> Result<ClientConfig, Failure> {
    let file = connection.ca_file.display();
    let mut roots = RootCertStore::empty();
    for certificate in CertificateDer::pem_slice_iter(&connection.ca_pem) {
        let certificate = certificate.cannot(format!("read the CA certificate {file}"))?;
        roots.add(certificate).cannot(format!("use the CA certificate {file}"))?;
    }
    if roots.is_empty() {
        return Err(Failure::new(format!("{file} does not contain a certificate"))
            .advice("a PEM certificate begins with -----BEGIN CERTIFICATE-----; check --ca (or REMUDA_CA)"));
    }
    remuda_tls::http_client(Trust::Roots(roots.into())).cannot("set up TLS")
}
