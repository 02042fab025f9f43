//! The key that raft speakers share, kept in a Secret (edge).
//!
//! The manifests make the Secret without a key, and the first speaker puts one in: so a speaker needs
//! no right to any other Secret. Of several speakers that start together one wins, because a write
//! names the version that was read. A key that is there is never changed.
//!
//! Each node has a copy on its disk that only root can read, for a start while the API server does
//! not answer.

use std::fmt::Write as _;
use std::fs::File;
use std::io::{Read, Write as _};
use std::path::{Path, PathBuf};

use anyhow::Context;
use herald_leader_election::Key;
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use kube::api::PostParams;
use kube::{Api, Client};

use crate::private_file;

/// The Secret's entry with the key.
const ENTRY: &str = "key";

/// The copy of the key on this node's disk.
pub struct KeyCopy(PathBuf);

impl KeyCopy {
    /// In the directory of raft's log.
    pub fn beside_log(state_dir: &Path) -> Self {
        Self(state_dir.join("peers.key"))
    }

    /// The key, if there is a copy.
    pub fn read(&self) -> Option<Key> {
        Key::read(&self.0).ok()
    }

    fn write(&self, text: &[u8]) {
        if std::fs::read(&self.0).is_ok_and(|known| known == text) {
            return;
        }
        if let Err(error) = private_file::write(&self.0, |file| file.write_all(text)) {
            tracing::warn!(
                %error,
                file = %self.0.display(),
                "cannot copy the speakers' key: a start needs the API server"
            );
        }
    }
}

/// The key in the Secret; if it has none, that of this node's copy or a new one. Writes the copy.
///
/// # Errors
///
/// If the Secret cannot be read or written, or holds something else than a key.
pub async fn read_or_make(
    client: Client,
    namespace: &str,
    name: &str,
    copy: &KeyCopy,
) -> anyhow::Result<Key> {
    let api: Api<Secret> = Api::namespaced(client, namespace);
    loop {
        let secret = api.get(name).await.with_context(|| {
            format!("cannot read the speakers' key from the Secret {name} in {namespace}")
        })?;
        if let Some(key) = secret.data.as_ref().and_then(|data| data.get(ENTRY)) {
            let parsed = Key::from_text(&key.0)
                .with_context(|| format!("the Secret {name} in {namespace} holds no key"))?;
            copy.write(&key.0);
            return Ok(parsed);
        }
        let mut filled = secret;
        // The Secret was deleted and made again: the speakers that run have the old key.
        let old = std::fs::read(&copy.0).ok().filter(|text| Key::from_text(text).is_ok());
        let key = ByteString(
            old.map_or_else(|| new_key().map(String::into_bytes), Ok)
                .context("cannot make a key")?,
        );
        filled.data.get_or_insert_default().insert(ENTRY.to_owned(), key);
        match api.replace(name, &PostParams::default(), &filled).await {
            Ok(_) => tracing::info!(secret = name, "wrote the key that the speakers share"),
            // Another speaker was first, and its key is the one.
            Err(kube::Error::Api(answer)) if answer.code == 409 => {}
            Err(error) => {
                return Err(error).with_context(|| {
                    format!("cannot write a key into the Secret {name} in {namespace}")
                });
            }
        }
    }
}

/// 32 random bytes in hexadecimal.
fn new_key() -> std::io::Result<String> {
    let mut bytes = [0; 32];
    File::open("/dev/urandom")?.read_exact(&mut bytes)?;
    Ok(bytes.iter().fold(String::new(), |mut text, byte| {
        // Writing to a String does not fail.
        let _ = write!(text, "{byte:02x}");
        text
    }))
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;
    use std::sync::{Arc, Mutex};

    use http::{Method, Request, Response};
    use kube::client::Body;
    use serde_json::{Value, json};
    use tokio::sync::Barrier;

    use super::*;

    /// An API server with one Secret. It refuses a write that names another version than the last.
    struct Server {
        secret: Mutex<Value>,
        refused: Mutex<usize>,
        /// Lets nobody write before all have read.
        readers: Barrier,
    }

    impl Server {
        fn new(data: Value, readers: usize) -> Arc<Self> {
            let metadata = json!({"name": "k", "namespace": "ns", "resourceVersion": "1"});
            let secret = json!({
                "apiVersion": "v1", "kind": "Secret", "metadata": metadata, "data": data,
            });
            let readers = Barrier::new(readers);
            Arc::new(Self { secret: secret.into(), refused: Mutex::new(0), readers })
        }

        fn client(self: &Arc<Self>) -> Client {
            let server = Arc::clone(self);
            let service = tower::service_fn(move |request: Request<Body>| {
                let server = Arc::clone(&server);
                async move { Ok::<_, Infallible>(server.answer(request).await) }
            });
            Client::new(service, "default")
        }

        async fn answer(&self, request: Request<Body>) -> Response<Body> {
            assert_eq!(request.uri().path(), "/api/v1/namespaces/ns/secrets/k");
            let is_write = request.method() == Method::PUT;
            let body = request.into_body().collect_bytes().await.unwrap();
            if !is_write {
                let read = self.secret.lock().unwrap().clone();
                if read["data"].is_null() {
                    self.readers.wait().await;
                }
                return response(200, &read);
            }
            let mut body: Value = serde_json::from_slice(&body).unwrap();
            let mut secret = self.secret.lock().unwrap();
            if body["metadata"]["resourceVersion"] != secret["metadata"]["resourceVersion"] {
                *self.refused.lock().unwrap() += 1;
                let conflict = json!({
                    "kind": "Status", "status": "Failure", "code": 409, "reason": "Conflict",
                    "message": "the object has been modified",
                });
                return response(409, &conflict);
            }
            body["metadata"]["resourceVersion"] = json!("2");
            *secret = body;
            response(200, &secret)
        }
    }

    fn response(code: u16, body: &Value) -> Response<Body> {
        let body = Body::from(serde_json::to_vec(body).unwrap());
        Response::builder().status(code).body(body).unwrap()
    }

    #[tokio::test]
    async fn speakers_that_start_together_share_the_key_of_the_first() {
        let server = Server::new(Value::Null, 2);
        let directory = tempfile::tempdir().unwrap();
        let copy = KeyCopy::beside_log(directory.path());
        assert!(copy.read().is_none());
        let key = || read_or_make(server.client(), "ns", "k", &copy);
        let (one, other) = tokio::join!(key(), key());
        let one = one.unwrap();
        assert_eq!(one, other.unwrap());
        assert_eq!(*server.refused.lock().unwrap(), 1);
        assert_eq!(one, key().await.unwrap(), "and so does one that starts later");
        let made_again = Server::new(Value::Null, 1).client();
        assert_eq!(
            one,
            read_or_make(made_again, "ns", "k", &copy).await.unwrap(),
            "a deleted Secret gets it back"
        );
        assert_eq!(copy.read(), Some(one), "also without the API server");
        assert_ne!(new_key().unwrap(), new_key().unwrap());
    }

    #[tokio::test]
    async fn a_key_that_somebody_else_made_is_taken_as_it_is() {
        let text = ByteString(b"correct horse battery staple".to_vec());
        let directory = tempfile::tempdir().unwrap();
        let copy = KeyCopy::beside_log(directory.path());
        let server = Server::new(json!({"key": text}), 1);
        let key = read_or_make(server.client(), "ns", "k", &copy).await.unwrap();
        assert_eq!(key, Key::from_text(&text.0).unwrap());
        let server = Server::new(json!({"key": ByteString(b"short".to_vec())}), 1);
        let refused = read_or_make(server.client(), "ns", "k", &copy).await.unwrap_err();
        assert_eq!(refused.to_string(), "the Secret k in ns holds no key");
    }
}
