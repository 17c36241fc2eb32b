//! Whether the ports of a cluster are free, asked before anything is started.

use std::io;
use std::net::TcpListener;

use super::plan::ClusterLayout;
use crate::shared::exit::UserError;

/// The distance of the default PostgreSQL ports from the HTTP ports: 7431 for 7401.
const POSTGRES_PORT_OFFSET: u16 = 30;

/// Returns the first of the lowest free PostgreSQL ports, so that local clusters can coexist.
pub(super) fn find_postgres_port(plan: &ClusterLayout) -> Option<u16> {
    (plan.http_port.checked_add(POSTGRES_PORT_OFFSET)?..=u16::MAX).find(|port| {
        plan.clone().with_postgres_port(Some(*port)).is_ok_and(|plan| {
            let mut addrs = plan.ids().filter_map(|id| plan.postgres_addr(id));
            addrs.all(|addr| TcpListener::bind(addr).is_ok())
        })
    })
}

/// Looks at each port. Says of the first that is taken whose it would be.
pub(super) fn check_free(plan: &ClusterLayout) -> Result<(), UserError> {
    for id in plan.ids() {
        for (purpose, flag, addr) in [
            ("clients", "--http-port", Some(plan.http_addr(id))),
            ("the other nodes", "--peer-port", Some(plan.peer_addr(id))),
            ("PostgreSQL clients", "--postgres-port", plan.postgres_addr(id)),
        ] {
            let Some(addr) = addr else { continue };
            // Listened on and given back at once: the node takes it a moment later.
            if let Err(error) = TcpListener::bind(&addr) {
                return Err(taken(id, purpose, flag, &addr, &error));
            }
        }
    }
    Ok(())
}

fn taken(id: u16, purpose: &str, flag: &str, addr: &str, error: &io::Error) -> UserError {
    let what = format!("node {id} cannot listen on {addr} for {purpose}");
    if error.kind() == io::ErrorKind::AddrInUse {
        UserError::failed(what)
            .why("the address is already in use, possibly by another local cluster")
            .remedy(format!(
                "stop the process that is using it (see `ss -ltnp`), or use other ports ({flag}) \
                 with another --dir"
            ))
    } else {
        UserError::failed(what)
            .why(error.to_string())
            .remedy(format!("choose another port with {flag}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn taken_ports_are_named() {
        let taken = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = taken.local_addr().unwrap().port();
        let far = if port > 32_768 { port - 20_000 } else { port + 20_000 };
        let plan = ClusterLayout {
            nodes: 1,
            http_port: port,
            peer_port: far,
            postgres_port: None,
            initialised: false,
        };
        let error = check_free(&plan).unwrap_err().to_string();
        assert!(error.contains(&port.to_string()) && error.contains("--http-port"), "{error}");
    }
}
