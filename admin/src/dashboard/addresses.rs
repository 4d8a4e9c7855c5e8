//! Several addresses in one option.

use anyhow::ensure;
use codis_runtime::http::without_scheme;

/// The addresses of a comma separated list, each once, in order.
pub(crate) fn parse(list: &str) -> anyhow::Result<Vec<String>> {
    let mut addrs: Vec<String> = Vec::new();
    for addr in list.split(',').map(without_scheme) {
        ensure!(
            !addr.is_empty() || !list.contains(','),
            "empty address in `{list}`: expected host:port, or several separated by commas"
        );
        ensure!(
            addr.contains(':'),
            "invalid dashboard address `{addr}`: expected host:port, such as 127.0.10.25:18080"
        );
        if !addrs.contains(&addr) {
            addrs.push(addr);
        }
    }
    Ok(addrs)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_are_taken_apart() {
        assert_eq!(parse("h:1").unwrap(), ["h:1"]);
        assert_eq!(parse("h:1, g:2,h:1").unwrap(), ["h:1", "g:2"]);
        assert_eq!(parse("https://h:1/,https://g").unwrap(), ["h:1", "g:443"]);
        for bad in ["", "h", "h:1,", ",h:1", "h:1,,g:2"] {
            assert!(parse(bad).is_err(), "{bad}");
        }
    }
}
