//! The start of a connection: TLS, cancel requests and SCRAM authentication.
//!
//! 1. The client can negotiate TLS. It then sends its startup parameters, or a cancel request.
//! 2. Client and server prove that they know the password. An unknown user goes through the same
//!    steps, so that the responses do not reveal which roles exist.
//! 3. The login's API key or role must still be valid, and becomes the caller of the session.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use aerodb_api_core::caller::{Caller, Identity, RouteAccess, ScramVerifier};
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::Problem;
use aerodb_api_session::{RETRY_INTERVAL, is_transient};
use aerodb_engine::StateView;
use aerodb_raft::ReadConsistency;
use aerodb_sql::base::sqlstate;
use aerodb_sql::{SqlError, SqlResult};
use pgwire::api::auth::sasl::scram::{ScramSecret, ScramServerAuth};
use pgwire::messages::startup::{Authentication, NegotiateProtocolVersion, SASLInitialResponse};
use tokio::time::{Instant, sleep};
use tokio_rustls::TlsAcceptor;

use crate::activity::{ActivityRegistry, ConnectionSignal, signal_connection};
use crate::connection::AuthenticatedClient;
use crate::limits::STARTUP_LEADER_WAIT_MAX;
use crate::logins::{DATABASE_NAME, THROTTLE_DELAY, build_decoy, can_connect, find_login};
use crate::service::PostgresService;
use crate::wire::errors::{ConnectionError, ConnectionResult, report_violation};
use crate::wire::messages::{
    MessageFrame, PROTOCOL_VERSION, StartupMessage, StartupParameters, reject_tag, tag,
};
use crate::wire::transport::ClientTransport;

const SCRAM_MECHANISM: &str = "SCRAM-SHA-256";
/// A client can ask for GSSAPI and for TLS before it starts.
const STARTUP_MESSAGES_MAX: usize = 3;

/// Where a client comes from.
pub(crate) enum ClientOrigin {
    Network {
        address: SocketAddr,
        tls: Option<TlsAcceptor>,
        /// Whether the client begins with the TLS handshake instead of an `SSLRequest`.
        starts_with_tls: bool,
    },
    /// A function in this process, whose caller is already authenticated.
    Process(Caller),
}

pub(crate) struct ClientStartup<'a> {
    pub(crate) state: &'a ApiState,
    pub(crate) service: &'a PostgresService,
    pub(crate) transport: &'a mut ClientTransport,
}

fn report_unavailable(problem: Problem) -> SqlError {
    SqlError::new(sqlstate::CANNOT_CONNECT_NOW, problem.detail())
}

fn refuse_client(message: &str) -> ConnectionError {
    SqlError::new(sqlstate::INVALID_AUTHORIZATION_SPECIFICATION, message).into()
}

impl ClientStartup<'_> {
    pub(crate) async fn run(
        mut self,
        origin: ClientOrigin,
    ) -> ConnectionResult<AuthenticatedClient> {
        let parameters = self.negotiate(&origin).await?;
        let (caller, address) = match origin {
            ClientOrigin::Network { address, .. } => {
                (self.authenticate(&parameters.user, address.ip()).await?, Some(address))
            }
            ClientOrigin::Process(caller) => (caller, None),
        };
        if let Some(role) = caller.login_role() {
            if !can_connect(self.state, role) {
                let message = format!("permission denied for database \"{DATABASE_NAME}\"");
                return Err(SqlError::new(sqlstate::INSUFFICIENT_PRIVILEGE, message).into());
            }
        } else if !caller.is_service() && !caller.is_read_only_key() {
            // A connection can set any claims and hold locks, so no other caller can have one.
            return Err(refuse_client(
                "a connection needs the rights of a service key or a read-only key",
            ));
        }
        self.transport.send(&Authentication::Ok);
        let StartupParameters { user, database, settings, .. } = parameters;
        if !database.is_empty() && database != DATABASE_NAME {
            let message = format!("database \"{database}\" does not exist");
            let mut error = SqlError::new(sqlstate::INVALID_CATALOG_NAME, message);
            error.hint = Some(format!("Connect to the database \"{DATABASE_NAME}\"."));
            return Err(error.into());
        }
        let caller = caller.with_login(&user);
        Ok(AuthenticatedClient { caller, user, address, settings })
    }

    /// Handles requests for encryption or cancellation, until the startup parameters arrive.
    async fn negotiate(&mut self, origin: &ClientOrigin) -> ConnectionResult<StartupParameters> {
        if let ClientOrigin::Network { tls: Some(tls), starts_with_tls: true, .. } = origin {
            self.transport.start_tls(tls).await?;
        }
        for _ in 0..STARTUP_MESSAGES_MAX {
            let body = self.transport.read_startup().await?;
            match (StartupMessage::decode(&body)?, origin) {
                (StartupMessage::TlsRequest, ClientOrigin::Network { tls: Some(tls), .. })
                    if !self.transport.is_encrypted() =>
                {
                    // `S` accepts a request for encryption, and `N` declines it.
                    self.transport.send_encoded(b"S");
                    self.transport.start_tls(tls).await?;
                }
                (StartupMessage::TlsRequest | StartupMessage::GssRequest, _) => {
                    self.transport.send_encoded(b"N");
                }
                // Most clients send this without TLS. They never learn the outcome.
                (StartupMessage::Cancel { process_id, secret }, _) => {
                    let signal = ConnectionSignal::CancelWithSecret(secret);
                    let _ = signal_connection(self.state, process_id, signal).await;
                    return Err(ConnectionError::Disconnected);
                }
                (StartupMessage::Start(parameters), _) => {
                    if parameters.version != PROTOCOL_VERSION || !parameters.extensions.is_empty() {
                        let extensions = parameters.extensions.clone();
                        self.transport.send(&NegotiateProtocolVersion::new(
                            PROTOCOL_VERSION as i32,
                            extensions,
                        ));
                    }
                    return Ok(parameters);
                }
            }
        }
        Err(report_violation("expected a startup message").into())
    }

    /// Makes the checks that need no password.
    fn admit(&self, user: &str, address: IpAddr) -> ConnectionResult<()> {
        check_encryption(self.transport, address)?;
        if user.is_empty() {
            return Err(refuse_client("no user name specified in the startup message"));
        }
        Ok(self.state.service::<ActivityRegistry>().check_accepting()?)
    }

    /// Verifies the password and its API key. An unknown user, a wrong password and a revoked key
    /// all produce the same error.
    async fn authenticate(&mut self, user: &str, address: IpAddr) -> ConnectionResult<Caller> {
        self.admit(user, address)?;
        let state = self.state;
        let is_throttled = self.service.logins.is_throttled(address, state.now_ms());
        if is_throttled {
            sleep(THROTTLE_DELAY).await;
        }
        let login = {
            let view = wait_for_current_view(state).await?;
            find_login(state, &view, user, address).map_err(report_unavailable)?
        };
        let verifier = match &login {
            Some(login) => login.verifier.clone(),
            None => build_decoy(state, user).await.map_err(report_unavailable)?,
        };
        let signature = self.exchange_proofs(verifier).await?;
        // `signature` is `None` for a wrong password. `caller` is `None` for an unknown user, or
        // for a key that is no longer valid.
        let view = state.local().map_err(report_unavailable)?;
        let identity =
            login.and_then(|it| Identity::of(it.caller, None, &view, state.clock()).ok());
        let caller = identity
            .and_then(|it| Caller::authorized(Arc::new(it), RouteAccess::DATABASE_LOGIN).ok());
        let Some((signature, caller)) = signature.zip(caller) else {
            self.service.logins.record_failure(address, state.now_ms());
            let message = format!("password authentication failed for user \"{user}\"");
            let mut error = SqlError::new(sqlstate::INVALID_PASSWORD, message);
            if is_throttled {
                error.detail =
                    Some("Too many failures: logins from this address are delayed.".to_owned());
            }
            return Err(error.into());
        };
        self.transport.send(&Authentication::SASLFinal(signature.into()));
        self.service.logins.record_success(state, caller.clone(), user.to_owned(), address);
        Ok(caller.with_address(Some(address)))
    }

    /// Returns the server's signature if the client knows the password.
    async fn exchange_proofs(
        &mut self,
        verifier: ScramVerifier,
    ) -> ConnectionResult<Option<String>> {
        self.transport.send(&Authentication::SASL(vec![SCRAM_MECHANISM.to_owned()]));
        // The message starts with one string, the name of the mechanism.
        let string_count = 1;
        let first: SASLInitialResponse =
            self.read_password_message().await?.decode_body(string_count)?;
        if first.auth_method != SCRAM_MECHANISM {
            return Err(
                report_violation(format!("expected the mechanism {SCRAM_MECHANISM}")).into()
            );
        }
        let secret = ScramSecret::Verifier {
            salt: verifier.salt,
            iterations: verifier.iterations,
            stored_key: verifier.stored_key.to_vec(),
            server_key: verifier.server_key.to_vec(),
        };
        let (challenge, exchange) = ScramServerAuth::new()
            .on_client_first_message_with_secret(&first.data.unwrap_or_default(), secret)
            .map_err(|error| report_violation(format!("malformed SCRAM message: {error}")))?;
        self.transport.send(&Authentication::SASLContinue(challenge.into()));
        let last = self.read_password_message().await?;
        Ok(exchange.on_client_final_message(&last.body).ok())
    }

    async fn read_password_message(&mut self) -> ConnectionResult<MessageFrame> {
        let frame = self.transport.read_frame().await?;
        match frame.tag {
            tag::PASSWORD => Ok(frame),
            tag::TERMINATE => Err(ConnectionError::Disconnected),
            other => Err(reject_tag(other)),
        }
    }
}

/// Returns a linearizable snapshot. During an election, it waits as statements do.
async fn wait_for_current_view(state: &ApiState) -> SqlResult<Arc<StateView>> {
    let deadline = Instant::now() + STARTUP_LEADER_WAIT_MAX;
    loop {
        let problem = match state.fresh(ReadConsistency::Linearizable).await {
            Ok(fresh) => return Ok(fresh.view),
            Err(problem) => problem,
        };
        if !is_transient(&problem) || Instant::now() >= deadline {
            return Err(report_unavailable(problem));
        }
        sleep(RETRY_INTERVAL).await;
    }
}

/// Refuses a client without TLS, unless its IP address is a loopback address.
fn check_encryption(transport: &ClientTransport, address: IpAddr) -> ConnectionResult<()> {
    if address.is_loopback() || transport.is_encrypted() {
        return Ok(());
    }
    Err(refuse_client("connections from other hosts require TLS: use sslmode=verify-full"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plaintext_is_accepted_only_from_loopback() {
        let plaintext = ClientTransport::new(tokio::io::empty());
        for address in ["127.0.0.1", "127.0.0.2", "::1"] {
            assert!(check_encryption(&plaintext, address.parse().unwrap()).is_ok(), "{address}");
        }
        for address in ["10.0.0.1", "192.0.2.1", "2001:db8::1", "::ffff:192.0.2.1"] {
            let result = check_encryption(&plaintext, address.parse().unwrap());
            let Err(ConnectionError::Statement(error)) = result else { panic!("{address}") };
            assert_eq!(error.code, sqlstate::INVALID_AUTHORIZATION_SPECIFICATION);
        }
    }
}
