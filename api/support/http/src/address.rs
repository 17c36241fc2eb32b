//! The address of a client: the other end of its connection, or what a trusted proxy says of it.

use std::net::IpAddr;
use std::str::FromStr;

use http::{Extensions, HeaderMap};

/// Bits of an IPv6 address that name a customer's network. A customer has all addresses in it.
const IPV6_NETWORK_BITS: u32 = 64;

/// The other end of a connection, among the extensions of its requests.
#[derive(Clone, Copy, Debug)]
pub struct RemoteAddress(pub IpAddr);

/// A range of addresses, such as `10.0.0.0/8`, or a single one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IpNetwork {
    first: IpAddr,
    bits: u32,
}

impl FromStr for IpNetwork {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        const SHAPE: &str =
            "expected an IP address such as 10.0.0.7, or a CIDR range such as 10.0.0.0/8";
        let (address, bits) =
            text.split_once('/').map_or((text, None), |(address, bits)| (address, Some(bits)));
        let address: IpAddr = address.parse().map_err(|_| SHAPE)?;
        let bits_max = if address.is_ipv4() { 32 } else { 128 };
        let bits = match bits {
            Some(bits) => bits.parse().ok().filter(|bits| *bits <= bits_max).ok_or(SHAPE)?,
            None => bits_max,
        };
        Ok(Self { first: masked(address, bits), bits })
    }
}

impl IpNetwork {
    /// Whether the network has this address.
    pub fn contains(&self, address: IpAddr) -> bool {
        self.first.is_ipv4() == address.is_ipv4() && self.first == masked(address, self.bits)
    }
}

/// `address` with only its first `bits` left.
fn masked(address: IpAddr, bits: u32) -> IpAddr {
    match address {
        IpAddr::V4(v4) => {
            IpAddr::V4((u32::from(v4) & u32::MAX.checked_shl(32 - bits).unwrap_or(0)).into())
        }
        IpAddr::V6(v6) => {
            IpAddr::V6((u128::from(v6) & u128::MAX.checked_shl(128 - bits).unwrap_or(0)).into())
        }
    }
}

/// Address of a request's client. Proxies append their client's address to `X-Forwarded-For`, so it
/// is read from its end, for as long as the address before it is that of a proxy in `trusted`.
pub fn client(
    extensions: &Extensions,
    headers: &HeaderMap,
    trusted: &[IpNetwork],
) -> Option<IpAddr> {
    let RemoteAddress(mut client) = *extensions.get::<RemoteAddress>()?;
    let lines = headers
        .get_all("x-forwarded-for")
        .iter()
        .rev()
        .map(|line| line.to_str().unwrap_or_default());
    for said in lines.flat_map(|line| line.rsplit(',')) {
        if !trusted.iter().any(|network| network.contains(client)) {
            break;
        }
        let Some(address) = parsed(said.trim()) else { break };
        client = address;
    }
    Some(client)
}

/// An address, with or without a port.
fn parsed(text: &str) -> Option<IpAddr> {
    let address =
        text.parse().ok().or_else(|| Some(text.parse::<std::net::SocketAddr>().ok()?.ip()));
    address.map(|address: IpAddr| address.to_canonical())
}

/// The network that is counted as one client.
pub fn client_network(address: IpAddr) -> IpAddr {
    if address.is_ipv4() { address } else { masked(address, IPV6_NETWORK_BITS) }
}

#[cfg(test)]
mod tests {
    use http::HeaderValue;

    use super::*;

    fn address(text: &str) -> IpAddr {
        text.parse().unwrap()
    }

    #[test]
    fn ip_networks_are_parsed_and_contain_addresses() {
        for (network, inside, outside) in [
            ("10.0.0.0/8", "10.255.0.1", "11.0.0.1"),
            ("10.0.0.7", "10.0.0.7", "10.0.0.8"),
            ("0.0.0.0/0", "203.0.113.9", "::1"),
            ("fd00::/8", "fd12::1", "fe80::1"),
            ("::1", "::1", "127.0.0.1"),
        ] {
            let network: IpNetwork = network.parse().unwrap();
            assert!(
                network.contains(address(inside)) && !network.contains(address(outside)),
                "{network:?}"
            );
        }
        for bad in ["", "10.0.0.0/33", "10.0.0", "db.example", "10.0.0.0/", "::/129"] {
            assert!(bad.parse::<IpNetwork>().is_err(), "{bad}");
        }
    }

    #[test]
    fn client_addresses_are_taken_from_trusted_proxies_only() {
        let trusted = ["10.0.0.0/8".parse().unwrap()];
        for (peer, forwarded, expected) in [
            ("203.0.113.9", &["198.51.100.1"][..], "203.0.113.9"),
            ("10.0.0.1", &[], "10.0.0.1"),
            ("10.0.0.1", &["198.51.100.1"], "198.51.100.1"),
            // Values sent by the client come before those that the proxy adds.
            ("10.0.0.1", &["1.1.1.1, 198.51.100.1"], "198.51.100.1"),
            ("10.0.0.1", &["1.1.1.1, 198.51.100.1, 10.0.0.2"], "198.51.100.1"),
            ("10.0.0.1", &["198.51.100.1", "10.0.0.2"], "198.51.100.1"),
            ("10.0.0.1", &["198.51.100.1:4711"], "198.51.100.1"),
            ("10.0.0.1", &["[2001:db8::1]:4711"], "2001:db8::1"),
            ("10.0.0.1", &["unknown"], "10.0.0.1"),
        ] {
            let mut extensions = Extensions::new();
            extensions.insert(RemoteAddress(address(peer)));
            let mut headers = HeaderMap::new();
            for line in forwarded {
                headers.append("x-forwarded-for", HeaderValue::from_static(line));
            }
            assert_eq!(
                client(&extensions, &headers, &trusted),
                Some(address(expected)),
                "{peer} {forwarded:?}"
            );
        }
        assert_eq!(client(&Extensions::new(), &HeaderMap::new(), &trusted), None);
    }

    #[test]
    fn client_networks_group_ipv6_addresses() {
        assert_eq!(client_network(address("2001:db8:1:2:3::4")), address("2001:db8:1:2::"));
        assert_eq!(client_network(address("198.51.100.1")), address("198.51.100.1"));
    }
}
