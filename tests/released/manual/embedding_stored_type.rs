use serde::{Deserialize, Serialize};
use setstone::prelude::*;

#[derive(Deserialize, Serialize)]
struct OldUser {
    email: String,
}

/// Reads both forms. In step 1, it also has `#[serde(into = "OldUser")]`.
#[derive(Deserialize, Serialize)]
#[serde(from = "Stored")]
struct User {
    emails: Vec<String>,
}

#[derive(Deserialize)]
#[serde(untagged)]
enum Stored {
    New { emails: Vec<String> },
    Old(OldUser),
}

impl From<Stored> for User {
    fn from(stored: Stored) -> Self {
        match stored {
            Stored::New { emails } => Self { emails },
            Stored::Old(old) => Self { emails: vec![old.email] },
        }
    }
}

/// Step 3. Returns the keys that hold neither form. It is safe to run again.
async fn rewrite(store: &Keyspace) -> Result<Vec<Bytes>, Error> {
    let users = store.typed::<User>();
    let (mut last, mut strange) = (Bytes::new(), Vec::new());
    loop {
        let page = users.range_prefix("users/").after(&last).limit(100).results().await?;
        if page.is_empty() {
            return Ok(strange);
        }
        for (key, user) in page {
            match user {
                // `update` keeps the key's TTL, and overwrites no concurrent change.
                Ok(_) => drop(users.update(&key, |user| user).await?),
                Err(_) => strange.push(key.clone()),
            }
            last = key;
        }
    }
}

#[tokio::main]
async fn main() -> Result<(), Error> {
    let node = Node::builder().in_memory().start().await?;
    let store = node.client().keyspace("");
    store.typed().put("users/ann", &OldUser { email: "ann@a.test".into() }).await?;
    store.put("users/bob", "damaged").await?;
    store.typed().put("users/eve", &User { emails: vec![] }).await?;

    assert_eq!(rewrite(&store).await?, ["users/bob"]);
    assert_eq!(store.get("users/ann").await?.unwrap().text()?, r#"{"emails":["ann@a.test"]}"#);
    node.shutdown().await;
    Ok(())
}
