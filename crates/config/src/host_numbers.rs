//! Lists of `host:number`, such as `max.connections.per.ip.overrides`.

use std::net::Ipv6Addr;

/// The pairs of a list; `None` if one has no host or no number from 0 up. An IPv6 address may be in brackets.
pub fn parse(text: &str) -> Option<Vec<(&str, usize)>> {
    text.split(',').map(str::trim).filter(|entry| !entry.is_empty()).map(pair).collect()
}

fn pair(entry: &str) -> Option<(&str, usize)> {
    let (host, number) = entry.rsplit_once(':')?;
    let host = host.trim();
    let host = host.strip_prefix('[').and_then(|it| it.strip_suffix(']')).unwrap_or(host);
    let is_host = !host.is_empty() && (!host.contains(':') || host.parse::<Ipv6Addr>().is_ok());
    if is_host { Some((host, number.trim().parse().ok()?)) } else { None }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hosts_are_names_or_addresses() {
        let want = vec![("shop.example", 100), ("127.0.0.1", 0), ("::1", 7), ("::1", 8)];
        assert_eq!(parse("shop.example:100, 127.0.0.1 : 0,[::1]:7,::1:8,"), Some(want));
        assert_eq!(parse(" "), Some(Vec::new()));
        for text in ["shop.example", "shop.example:", ":5", "shop.example:-1", "a:1;b:2", "[]:1"] {
            assert_eq!(parse(text), None, "{text}");
        }
    }
}
