//! Strangers are told apart by their address, so that one of them cannot use up what all clients share.

use std::collections::HashMap;
use std::net::{IpAddr, Ipv6Addr};

/// The part of an address that a client cannot choose: one machine can use every address of its IPv6 /64.
pub(crate) fn network_of(ip: IpAddr) -> IpAddr {
    match ip.to_canonical() {
        IpAddr::V6(ip) => Ipv6Addr::from_bits(ip.to_bits() >> 64 << 64).into(),
        ip => ip,
    }
}

/// Which connection to close for a new one: the oldest of the client that has most. Takes the addresses of the
/// candidates, the oldest first, and returns an index.
pub fn choose_eviction(addresses: impl IntoIterator<Item = IpAddr>) -> Option<usize> {
    let mut clients: HashMap<IpAddr, (usize, usize)> = HashMap::new();
    for (index, ip) in addresses.into_iter().enumerate() {
        clients.entry(network_of(ip)).or_insert((0, index)).0 += 1;
    }
    let most = clients.into_values().max_by_key(|&(count, oldest)| (count, std::cmp::Reverse(oldest)));
    most.map(|(_, oldest)| oldest)
}

#[cfg(test)]
mod tests {
    //! Whose connection is closed.

    #[test]
    fn a_flood_evicts_itself_even_from_many_addresses_of_one_network() {
        let choose = |list: &str| super::choose_eviction(list.split(' ').map(|ip| ip.parse().unwrap()));
        assert_eq!(choose("10.0.0.1 10.0.0.2 10.0.0.3"), Some(0));
        assert_eq!(choose("10.0.0.1 10.0.0.2 ::ffff:10.0.0.2"), Some(1));
        assert_eq!(choose("2001:db8:0:1::1 2001:db8:0:2::1 2001:db8:0:2::2"), Some(1));
    }
}
