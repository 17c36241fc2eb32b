//! Accepted and dialled peers.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use aerodb_raft::{Connector, Traffic};
use futures::StreamExt;
use rustls::pki_types::{PrivateKeyDer, ServerName};
use rustls::{ClientConfig, RootCertStore};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use super::connector::shake_hands;
use super::*;
use crate::shared::tls::authority::Authority;

/// A CA in a folder of its own, with a node for 127.0.0.1.
struct TlsFixture {
    authority: Authority,
    folder: tempfile::TempDir,
}

impl TlsFixture {
    fn new() -> Self {
        let folder = tempfile::tempdir().unwrap();
        Self { authority: Authority::create(folder.path(), 10).unwrap(), folder }
    }

    fn issue(&self, subject: &str) -> PathBuf {
        self.authority.issue(self.folder.path(), &subject.parse().unwrap(), 5).unwrap()
    }

    fn tls(&self, subject: &str) -> Arc<ReloadableValue<PeerTls>> {
        load(&self.issue(subject))
    }
}

fn load(folder: &Path) -> Arc<ReloadableValue<PeerTls>> {
    Arc::new(PeerTls::load(folder).unwrap())
}

#[tokio::test]
async fn tls_members_connect_and_learn_each_others_names() {
    let cluster = TlsFixture::new();
    let (one, two) = (
        TlsConnector::new(cluster.tls("db1=127.0.0.1")),
        TlsConnector::new(cluster.tls("db2=127.0.0.1")),
    );
    assert_eq!(PeerTls::name_in(&cluster.folder.path().join("db1")).as_deref(), Some("db1"));
    let mut listener = one.listen("127.0.0.1:0").await.unwrap();
    for traffic in [Traffic::Raft, Traffic::Other] {
        let mut near = two.connect(&listener.local_addr, traffic).await.unwrap();
        let accepted = match traffic {
            Traffic::Raft => listener.accepted.next().await,
            Traffic::Other => listener.accepted_other.next().await,
        };
        let mut far = accepted.unwrap();
        assert_eq!((near.peer_name(), far.peer_name()), (Some("db1"), Some("db2")));
        near.write_all(b"hello").await.unwrap();
        near.flush().await.unwrap();
        let mut found = [0; 5];
        far.read_exact(&mut found).await.unwrap();
        assert_eq!(&found, b"hello");
    }
}

#[tokio::test]
async fn tls_accepts_only_a_certificate_for_the_dialled_name() {
    let cluster = TlsFixture::new();
    let (one, two) = (
        TlsConnector::new(cluster.tls("db1=127.0.0.2")),
        TlsConnector::new(cluster.tls("db2=127.0.0.1")),
    );
    let listener = one.listen("127.0.0.1:0").await.unwrap();
    let refused = two.connect(&listener.local_addr, Traffic::Raft).await.unwrap_err();
    let why = reason::handshake_reason(&refused).unwrap();
    assert_eq!(why, "the certificate is for db1, 127.0.0.2, not for 127.0.0.1");
}

/// Checks that `client` is refused with `why`.
async fn refused<F: Future<Output = ()>>(
    tls: &PeerTls,
    client: impl FnOnce(TcpStream) -> F,
    why: Option<&str>,
) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let dialling = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
    let (accepted, _) = listener.accept().await.unwrap();
    let (outcome, ()) = tokio::join!(shake_hands(tls, accepted), client(dialling));
    let Err(found) = outcome else { panic!("it was let in") };
    assert_eq!(found.as_deref(), why);
}

#[tokio::test]
async fn tls_refuses_strangers_with_the_reason() {
    let cluster = TlsFixture::new();
    let tls = cluster.tls("db1=127.0.0.1").current();
    let client = |config: ClientConfig| {
        move |stream: TcpStream| async move {
            let name = ServerName::try_from("127.0.0.1").unwrap();
            let connector = tokio_rustls::TlsConnector::from(Arc::new(config));
            // In TLS 1.3 the client learns only later that it was refused.
            if let Ok(mut stream) = connector.connect(name, stream).await {
                let _ = stream.read(&mut [0]).await;
            }
        }
    };
    let trusting = || {
        let mut roots = RootCertStore::empty();
        let ca = WatchedFile::read(cluster.folder.path().join(CA_FILE)).unwrap();
        certificates(&ca).unwrap().into_iter().for_each(|ca| roots.add(ca).unwrap());
        ClientConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_root_certificates(roots)
    };
    refused(
        &tls,
        client(trusting().with_no_client_auth()),
        Some("the peer presented no certificate"),
    )
    .await;

    let stranger = TlsFixture::new();
    let foreign = stranger.issue("db2=127.0.0.1");
    let own = |folder: &Path| {
        let chain =
            certificates(&WatchedFile::read(folder.join(CERTIFICATE_FILE)).unwrap()).unwrap();
        let key = std::fs::read(folder.join(KEY_FILE)).unwrap();
        let key =
            <PrivateKeyDer<'_> as rustls::pki_types::pem::PemObject>::from_pem_slice(&key).unwrap();
        trusting().with_client_auth_cert(chain, key).unwrap()
    };
    refused(&tls, client(own(&foreign)), Some("the certificate is not signed by a CA in ca.crt"))
        .await;

    let expired =
        cluster.authority.issue_expired(cluster.folder.path(), &"old=127.0.0.1".parse().unwrap());
    refused(&tls, client(own(&expired)), Some("the certificate has expired")).await;

    let plain = |mut stream: TcpStream| async move {
        stream.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n").await.unwrap();
        let _ = stream.read(&mut [0; 64]).await;
    };
    refused(&tls, plain, Some("the peer is not using TLS: configure certificates on all nodes"))
        .await;
    refused(&tls, |stream| async move { drop(stream) }, None).await;
}

/// A node whose certificate has expired starts, and is let in with a new one.
#[tokio::test]
async fn tls_of_an_expired_node_needs_a_new_file_only() {
    let cluster = TlsFixture::new();
    let one = TlsConnector::new(cluster.tls("db1=127.0.0.1"));
    let mut listener = one.listen("127.0.0.1:0").await.unwrap();
    let subject = "db2=127.0.0.1".parse().unwrap();
    let folder = cluster.authority.issue_expired(cluster.folder.path(), &subject);
    let tls = load(&folder);
    let two = TlsConnector::new(tls.clone());
    // In TLS 1.3 the client learns only later that it was refused.
    if let Ok(mut refused) = two.connect(&listener.local_addr, Traffic::Raft).await {
        refused.read_exact(&mut [0]).await.expect_err("the certificate has expired");
    }
    cluster.issue("db2=127.0.0.1");
    assert!(tls.refresh().unwrap());
    let connected = two.connect(&listener.local_addr, Traffic::Raft).await.unwrap();
    assert_eq!(listener.accepted.next().await.unwrap().peer_name(), Some("db2"));
    drop(connected);

    cluster.authority.issue_expired(cluster.folder.path(), &subject);
    assert!(!tls.refresh().unwrap(), "it may be half of a change");
    let error = tls.refresh().unwrap_err().to_string();
    assert!(error.contains("expired") && error.contains("aerodb cert node"), "{error}");
}

#[test]
fn expired_certificates_for_clients_replace_no_other() {
    let cluster = TlsFixture::new();
    let subject = "db1=127.0.0.1".parse().unwrap();
    let files = |folder: &Path| (folder.join(CERTIFICATE_FILE), folder.join(KEY_FILE));
    let load = |folder: &Path| {
        let (certificate, key) = files(folder);
        ClientTls::load(certificate, key).unwrap()
    };
    let folder = cluster.issue("db1=127.0.0.1");
    let tls = load(&folder);
    let valid_until = tls.current().details.expires;
    cluster.authority.issue_expired(cluster.folder.path(), &subject);
    assert!(!tls.refresh().unwrap(), "it may be half of a change");
    let error = tls.refresh().unwrap_err().to_string();
    assert!(error.contains("expired on"), "{error}");
    assert_eq!(tls.current().details.expires, valid_until);

    let started = load(&folder);
    assert!(started.current().details.expires < valid_until, "there is no other one");
    cluster.issue("db1=127.0.0.1");
    assert!(started.refresh().unwrap());
}

#[tokio::test]
async fn tls_handshakes_that_never_finish_keep_no_member_out() {
    let cluster = TlsFixture::new();
    let (one, two) = (
        TlsConnector::new(cluster.tls("db1=127.0.0.1")),
        TlsConnector::new(cluster.tls("db2=127.0.0.1")),
    );
    let mut listener = one.listen("127.0.0.1:0").await.unwrap();
    let mut idle = Vec::new();
    for _ in 0..300 {
        idle.push(TcpStream::connect(&listener.local_addr).await.unwrap());
    }
    let connected = two.connect(&listener.local_addr, Traffic::Raft).await.unwrap();
    assert_eq!(listener.accepted.next().await.unwrap().peer_name(), Some("db2"));
    drop((connected, idle));
}

#[tokio::test]
async fn a_second_ca_is_trusted_during_a_change() {
    let cluster = TlsFixture::new();
    let (old, dir) = (cluster.issue("db1=127.0.0.1"), cluster.folder.path());
    let one = load(&old);
    let next = cluster.authority.succeed(dir, 10).unwrap();
    let two = load(&next.issue(dir, &"db2=127.0.0.1".parse().unwrap(), 5).unwrap());
    let listener = |tls: &Arc<ReloadableValue<PeerTls>>| {
        let connector = TlsConnector::new(tls.clone());
        async move { connector.listen("127.0.0.1:0").await.unwrap() }
    };
    let (mut here, there) = (listener(&one).await, listener(&two).await);
    let connect = |from: &Arc<ReloadableValue<PeerTls>>, to: &str| {
        TlsConnector::new(from.clone()).connect(to, Traffic::Raft)
    };
    connect(&one, &there.local_addr).await.expect_err("it knows the old CA only");
    assert!(one.refresh().unwrap(), "ca.crt has the next CA now");
    connect(&one, &there.local_addr).await.unwrap();
    drop(connect(&two, &here.local_addr).await.unwrap());
    assert_eq!(here.accepted.next().await.unwrap().peer_name(), Some("db2"));

    next.retire(dir).unwrap();
    assert!(two.refresh().unwrap());
    connect(&two, &here.local_addr).await.expect_err("the certificate of db1 is of the old CA");
}
