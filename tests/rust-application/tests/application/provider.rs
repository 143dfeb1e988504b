//! The application's rustls has its default features. Each build has one test here, because a process has one provider.

use handfast_client::Handfast;
use rustls::crypto::CryptoProvider;

use crate::server::Server;

#[cfg(feature = "aws-lc-rs")]
#[tokio::test]
async fn rustls_has_one_provider_and_the_client_does_not_install_it() {
    let server = Server::start();
    Handfast::connect(&server.url).await.unwrap();
    assert!(CryptoProvider::get_default().is_none());
    // This panics if rustls has two providers.
    rustls::ClientConfig::builder();
    assert!(CryptoProvider::get_default().is_some());
}

#[cfg(not(feature = "aws-lc-rs"))]
#[tokio::test]
async fn without_a_feature_the_client_needs_an_installed_provider() {
    let server = Server::start();
    let error = Handfast::connect(&server.url).await.unwrap_err().to_string();
    assert!(error.contains("enable the feature `ring` or `aws-lc-rs`"), "{error}");

    // `sslmode=prefer` must not fall back to plain text.
    #[cfg(feature = "databases")]
    {
        let postgres = handfast_temp_postgres::PostgresServer::start(Default::default()).unwrap();
        let plain = server.url.split('#').next().unwrap().replace("https", "http");
        let handfast = Handfast::connect(&plain).await.unwrap();
        handfast.add_resource("ledger", handfast_client::ResourceKind::PostgresMarker, &postgres.url()).await.unwrap();
        let error = handfast.begin().await.unwrap().postgres("ledger").await.unwrap_err().to_string();
        assert!(error.contains("enable the feature `ring` or `aws-lc-rs`"), "{error}");
    }

    CryptoProvider::install_default(rustls::crypto::aws_lc_rs::default_provider()).unwrap();
    Handfast::connect(&server.url).await.unwrap();
}
