//! The address of a client: the other end of its connection, or what a trusted proxy says of it.

use std::net::IpAddr;
use std::str::FromStr;

use http::{Extensions, HeaderMap};
use ipnet::{IpNet, Ipv6Net};

/// Bits of an IPv6 address that name a customer's network. A customer has all addresses in it.
const IPV6_NETWORK_BITS: u8 = 64;

/// The other end of a connection, among the extensions of its requests.
#[derive(Clone, Copy, Debug)]
pub struct RemoteAddress(pub IpAddr);

/// A range of addresses, such as `10.0.0.0/8`, or a single one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IpNetwork(IpNet);

impl FromStr for IpNetwork {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        const SHAPE: &str =
            "expected an IP address such as 10.0.0.7, or a CIDR range such as 10.0.0.0/8";
        // `IpNet`'s own parser accepts leading zeros, which other tools read as octal.
        let Some((address, bits)) = text.split_once('/') else {
            return text.parse::<IpAddr>().map(|address| Self(address.into())).map_err(|_| SHAPE);
        };
        let address = address.parse().map_err(|_| SHAPE)?;
        let bits = bits.parse().map_err(|_| SHAPE)?;
        IpNet::new(address, bits).map(|network| Self(network.trunc())).map_err(|_| SHAPE)
    }
}

impl IpNetwork {
    /// Whether the network has this address.
    pub fn contains(&self, address: IpAddr) -> bool {
        self.0.contains(&address)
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
    match address {
        IpAddr::V4(_) => address,
        IpAddr::V6(v6) => Ipv6Net::new_assert(v6, IPV6_NETWORK_BITS).network().into(),
    }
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
            ("10.1.2.3/8", "10.0.0.0", "::ffff:10.0.0.1"),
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
        for bad in ["", "10.0.0.0/33", "10.0.0", "db.example", "10.0.0.0/", "::/129", "010.0.0.0/8"]
        {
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
