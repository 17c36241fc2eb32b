//! An account between its owner, who reads the mails to its address, and a stranger who knows the
//! address.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use cluster_tests::{Cluster, Options, SeededDice, TestAnswer, TestClient, figure, rounds};
use futures::StreamExt;
use reqwest::Method;
use serde_json::{Value, json};

const SOON: Duration = Duration::from_secs(30);
const TIMEOUT: Duration = Duration::from_secs(5);
const TOKEN: &str = "/auth/v1/token?grant_type=password";
const GUESSES: usize = 10_000;
const GUESSING_ADDRESSES: usize = 500;
/// Guesses under way together.
const GUESSES_AT_ONCE: usize = 64;
/// Wrong passwords for one account that a cluster looks at within an hour.
const REAL_GUESSES_MAX: usize = 100;
/// Steps of an account, after which another one begins.
const STEPS: usize = 40;

/// The address of a client, as a proxy names it.
const VIA: &str = "x-forwarded-for";

async fn sign_in(node: &TestClient, address: &str, email: &str, password: &str) -> TestAnswer {
    let body = json!({ "email": email, "password": password });
    let request = node.request(Method::POST, TOKEN).header(VIA, address).json(&body);
    request.send().await.unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn password_guessing_keeps_no_owner_out() {
    let args = ["--trusted-proxies", "127.0.0.0/8"].map(str::to_owned).to_vec();
    let cluster =
        Cluster::start(3, Options { proxy: false, args, ..Options::default() }).await.unwrap();
    let nodes: Vec<TestClient> =
        cluster.ids().map(|id| cluster.client(id).with_token(None)).collect();
    let (email, password, home) = ("ada@x.example", "correct horse", "192.0.2.1");
    let new = json!({ "email": email, "password": password });
    let signing_up = nodes[0].request(Method::POST, "/auth/v1/signup").header(VIA, home).json(&new);
    signing_up.send().await.unwrap().ok().unwrap();
    let (real, refused) = (AtomicUsize::new(0), AtomicUsize::new(0));
    let guesses = futures::stream::iter(0..GUESSES).for_each_concurrent(GUESSES_AT_ONCE, |n| {
        let (node, from) = (&nodes[n % nodes.len()], n % GUESSING_ADDRESSES);
        let (real, refused) = (&real, &refused);
        async move {
            let from = format!("198.18.{}.{}", from / 250, from % 250 + 1);
            let answer = sign_in(node, &from, email, &format!("guess {n}")).await;
            match answer.status.as_u16() {
                400 => real.fetch_add(1, Ordering::Relaxed),
                429 => refused.fetch_add(1, Ordering::Relaxed),
                _ => panic!("{answer}"),
            };
        }
    });
    let owner = async {
        // In the middle of it, and at the first try.
        while refused.load(Ordering::Relaxed) < GUESSES / 4 {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        for node in &nodes {
            sign_in(node, home, email, password).await.ok().unwrap();
        }
    };
    futures::join!(guesses, owner);
    let real = real.into_inner();
    figure("password_guesses", json!({ "sent": GUESSES, "looked_at": real }));
    assert!(real <= REAL_GUESSES_MAX, "{real} guesses were looked at");
    cluster.check_alive().unwrap();
}

/// An account under test, with all that its owner and the stranger hold.
struct ContestedAccount<'a> {
    cluster: &'a Cluster,
    nodes: Vec<TestClient>,
    turn: usize,
    email: String,
    /// The owner has shown to read mails to the address.
    is_proved: bool,
    /// The password that the owner has set since.
    password: Option<String>,
    /// Access tokens of the stranger, and passwords that the stranger has tried to set.
    stranger_tokens: Vec<String>,
    stranger_refresh: Vec<Value>,
    stranger_passwords: Vec<String>,
}

impl ContestedAccount<'_> {
    /// Asks one node after the other until one says what happened.
    async fn ask(
        &mut self,
        method: Method,
        path: &str,
        token: Option<&str>,
        body: Value,
    ) -> TestAnswer {
        let (nodes, turn) = (self.nodes.clone(), &mut self.turn);
        let asking = || {
            *turn += 1;
            let node = nodes[*turn % nodes.len()].with_token(token);
            let request = node.request(method.clone(), path).timeout(TIMEOUT).json(&body);
            async {
                let answer = request.send().await?;
                match answer.status.as_u16() {
                    500.. => anyhow::bail!("{answer}"),
                    _ => Ok(answer),
                }
            }
        };
        self.cluster.wait_until(SOON, path, asking).await.unwrap()
    }

    async fn as_service(&mut self, method: Method, path: &str, body: Value) -> Value {
        self.ask(method, path, Some(cluster_tests::SERVICE_KEY), body).await.ok().unwrap().body
    }

    /// The owner asks for a mail, and signs in by its link.
    async fn enter_by_mail(&mut self, kind: &str) -> String {
        let mut tries = 0;
        loop {
            tries += 1;
            assert!(tries < 20, "the owner of {} has lost the way in", self.email);
            let before = self.newest_mail().await;
            let body = json!({ "email": self.email });
            self.ask(Method::POST, &format!("/auth/v1/{kind}"), None, body).await.ok().unwrap();
            let Some(mail) = self.mail_after(before).await else { continue };
            let link = mail["text"].as_str().unwrap().split_once("verify?").unwrap().1;
            let parameter = |name: &str| {
                let value = link.split_once(&format!("{name}=")).unwrap().1;
                value.split(['&', '\n']).next().unwrap().to_owned()
            };
            let proof = json!({ "type": parameter("type"), "token_hash": parameter("token") });
            let answer = self.ask(Method::POST, "/auth/v1/verify", None, proof).await;
            // A node that died may have used it up without an answer.
            if let Some(token) = answer.body["access_token"].as_str() {
                self.is_proved = true;
                return token.to_owned();
            }
        }
    }

    async fn newest_mail(&mut self) -> Option<Value> {
        let kept = self.as_service(Method::GET, "/admin/mails", json!({})).await;
        let mut mails = kept["items"].as_array().unwrap().iter();
        // The owner does not agree to what somebody else asked for.
        let is_own = |mail: &&Value| {
            let text = mail["text"].as_str().unwrap();
            mail["to"] == self.email.as_str() && !text.contains("type=email_change")
        };
        mails.find(is_own).cloned()
    }

    /// A mail that is newer than `before`, within a few seconds.
    async fn mail_after(&mut self, before: Option<Value>) -> Option<Value> {
        for _ in 0..250 {
            let newest = self.newest_mail().await;
            let is_new =
                newest.as_ref().map(|mail| &mail["id"]) != before.as_ref().map(|mail| &mail["id"]);
            if is_new
                && newest
                    .as_ref()
                    .is_some_and(|mail| mail["text"].as_str().unwrap().contains("verify?"))
            {
                return newest;
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        None
    }

    async fn owner(&mut self, dice: &mut SeededDice) {
        match dice.below(4) {
            0 => drop(self.enter_by_mail("otp").await),
            1 => {
                let token =
                    self.enter_by_mail(if self.is_proved { "recover" } else { "otp" }).await;
                self.set_password(&token, dice).await;
            }
            2 => {
                let new = json!({ "email": self.email, "password": format!("owner {}", dice.below(1 << 40)) });
                self.ask(Method::POST, "/auth/v1/signup", None, new).await;
            }
            _ => {
                let Some(password) = self.password.clone() else { return };
                let body = json!({ "email": self.email, "password": password });
                let answer = self.ask(Method::POST, TOKEN, None, body).await;
                assert_eq!(answer.status, 200, "the owner's password: {answer}");
            }
        }
    }

    async fn set_password(&mut self, token: &str, dice: &mut SeededDice) {
        let password = format!("owner {}", dice.below(1 << 40));
        let change = json!({ "password": password });
        let answer = self.ask(Method::PUT, "/auth/v1/user", Some(token), change).await;
        // It may have been set by an attempt without an answer.
        assert!(
            answer.status == 200 || answer.body.to_string().contains("same_password"),
            "{answer}"
        );
        self.password = Some(password);
    }

    fn keep_stranger(&mut self, session: &Value) {
        let Some(token) = session["access_token"].as_str() else { return };
        self.stranger_tokens.push(token.to_owned());
        self.stranger_refresh.push(session["refresh_token"].clone());
    }

    async fn stranger(&mut self, dice: &mut SeededDice) {
        let password = format!("stranger {}", dice.below(4));
        let credentials = json!({ "email": self.email, "password": password });
        match dice.below(8) {
            0 | 1 => {
                self.stranger_passwords.push(password);
                let answer = self.ask(Method::POST, "/auth/v1/signup", None, credentials).await;
                self.keep_stranger(&answer.body);
            }
            2 => {
                let answer = self.ask(Method::POST, TOKEN, None, credentials).await;
                self.keep_stranger(&answer.body);
            }
            3 => {
                let kind = ["otp", "recover", "resend"][dice.below(3) as usize];
                let body = json!({ "email": self.email, "type": "signup" });
                self.ask(Method::POST, &format!("/auth/v1/{kind}"), None, body).await;
            }
            4 => {
                let Some(token) = self.stranger_tokens.last().cloned() else { return };
                self.stranger_passwords.push(password.clone());
                let change = json!({ "password": password });
                self.ask(Method::PUT, "/auth/v1/user", Some(&token), change).await;
            }
            5 => {
                let Some(refresh) = self.stranger_refresh.last().cloned() else { return };
                let path = "/auth/v1/token?grant_type=refresh_token";
                let body = json!({ "refresh_token": refresh });
                let answer = self.ask(Method::POST, path, None, body).await;
                self.keep_stranger(&answer.body);
            }
            6 => {
                // An account of the stranger's own takes the address.
                let own = json!({ "email": format!("eve{}@x.example", dice.below(1 << 40)), "password": password });
                let session = self.ask(Method::POST, "/auth/v1/signup", None, own).await.body;
                let Some(token) = session["access_token"].as_str() else { return };
                self.keep_stranger(&session);
                let change = json!({ "email": self.email });
                self.ask(Method::PUT, "/auth/v1/user", Some(token), change).await;
            }
            _ => {
                let guess = format!("{:06}", dice.below(1_000_000));
                let proof = json!({ "type": "email", "email": self.email, "token": guess });
                let answer = self.ask(Method::POST, "/auth/v1/verify", None, proof).await;
                assert_ne!(answer.status, 200, "guessed a code: {answer}");
            }
        }
    }

    /// Once the owner has shown to read the mails, nothing that the stranger holds opens the
    /// account.
    async fn check(&mut self) {
        if !self.is_proved {
            return;
        }
        for token in self.stranger_tokens.clone() {
            let answer = self.ask(Method::GET, "/auth/v1/user", Some(&token), json!({})).await;
            let is_in = answer.status == 200 && answer.body["email"] == self.email.as_str();
            assert!(!is_in, "the stranger is in the account of {}: {answer}", self.email);
        }
        for password in self.stranger_passwords.clone() {
            let body = json!({ "email": self.email, "password": password });
            let answer = self.ask(Method::POST, TOKEN, None, body).await;
            assert_ne!(answer.status, 200, "the stranger's password opens {}", self.email);
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stranger_never_gets_into_the_account_of_an_owner() {
    let cluster = Cluster::start(3, Options::unproxied()).await.unwrap();
    let nodes: Vec<TestClient> = cluster.ids().map(|id| cluster.client(id)).collect();
    let mut dice = SeededDice(43);
    let accounts = rounds(4, 60);
    for round in 0..accounts {
        let mut account = ContestedAccount {
            cluster: &cluster,
            nodes: nodes.clone(),
            turn: round,
            email: format!("owner{round}@x.example"),
            is_proved: false,
            password: None,
            stranger_tokens: Vec::new(),
            stranger_refresh: Vec::new(),
            stranger_passwords: Vec::new(),
        };
        let settings = json!({
            "public_url": "https://db.example", "mail_sender": "a@x.example", "smtp_url": "keep:",
            "autoconfirm": round % 2 == 0,
            "limits": {
                "mail_pause_seconds": 0, "mails_per_recipient_max": 1_000_000,
                "failures_per_account_max": 1_000_000, "failures_per_address_max": 1_000_000,
                "requests_per_address_max": 1_000_000,
            },
        });
        account.as_service(Method::PATCH, "/admin/settings/auth", settings).await;
        let killed_at = dice.below(STEPS as u64) as usize;
        for step in 0..STEPS {
            let leader = match step == killed_at {
                true => Some(cluster.wait_leader(SOON).await.unwrap()),
                false => None,
            };
            if let Some(leader) = leader {
                cluster.node(leader.id).kill().unwrap();
            }
            match dice.below(4) {
                0 => account.owner(&mut dice).await,
                _ => account.stranger(&mut dice).await,
            }
            account.check().await;
            if let Some(leader) = leader {
                cluster.node(leader.id).start().unwrap();
            }
        }
        account.enter_by_mail("otp").await;
        account.check().await;
    }
    figure("contested_accounts", json!({ "accounts": accounts, "steps": accounts * STEPS }));
    cluster.wait_ready(SOON).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn generated_links_change_an_email_address_once_both_are_used() {
    let cluster = Cluster::start(1, Options::unproxied()).await.unwrap();
    let (admin, anonymous) = (cluster.client(1), cluster.client(1).with_token(None));
    let (old, new) = ("old@x.example", "new@x.example");
    let secure = json!({ "secure_email_change": true });
    admin.patch("/admin/settings/auth", &secure).await.unwrap().ok().unwrap();
    let user = admin.post("/auth/v1/admin/users", &json!({ "email": old })).await.unwrap();
    let user = format!("/auth/v1/admin/users/{}", user.ok().unwrap().body["id"].as_str().unwrap());
    let generate = async |kind: &str, email: &str, new_email: &str| {
        let wanted = json!({ "type": kind, "email": email, "new_email": new_email });
        admin.post("/auth/v1/admin/generate_link", &wanted).await.unwrap()
    };
    generate("email_change_new", new, old).await.expect_status(404).unwrap();
    generate("email_change_new", old, old).await.expect_status(422).unwrap();
    for (kind, new_email, expected) in [
        ("email_change_current", "other@x.example", old),
        // The confirmation above was for another address.
        ("email_change_new", new, old),
        ("email_change_current", new, new),
    ] {
        let link = generate(kind, old, new_email).await.ok().unwrap().body;
        assert_eq!(link["verification_type"], kind);
        let proof = json!({ "type": "email_change", "token_hash": link["hashed_token"] });
        anonymous.post("/auth/v1/verify", &proof).await.unwrap().ok().unwrap();
        assert_eq!(admin.get(&user).await.unwrap().body["email"], expected, "{kind}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn smtp_password_with_url_delimiters_must_be_percent_encoded() {
    let cluster = Cluster::start(1, Options::unproxied()).await.unwrap();
    let admin = cluster.client(1);
    // Saving the setting does not connect to the server.
    let save = async |password: &str| {
        let url = format!("smtp://app:{password}@127.0.0.1:2525");
        let settings = json!({ "smtp_url": url, "mail_sender": "App <no-reply@app.example>" });
        admin.patch("/admin/settings/auth", &settings).await.unwrap()
    };
    for password in ["a/hush", "a#hush", "a?hush", "25/hush", "/hush", "a@b/hush"] {
        let body = save(password).await.expect_status(400).unwrap().body.to_string();
        assert!(body.contains("%2F") && !body.contains("hush"), "{password}: {body}");
    }
    let saved = save("a%2F%3F%23hush").await.ok().unwrap().body;
    assert_eq!(saved["mail_server"], "smtp://app@127.0.0.1:2525");
}
