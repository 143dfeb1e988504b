//! The name with which the client greets an SMTP server (RFC 5321, section 4.1.4).

use std::net::{Ipv4Addr, Ipv6Addr};

use handfast_connector::{SettingError, Spanned};

/// Returns the setting `hello`, or else the host's name.
pub fn name(setting: Option<&Spanned<String>>, sender_domain: &str) -> Result<String, SettingError> {
    let Some(setting) = setting else {
        let host = nix::unistd::gethostname().unwrap_or_default();
        return Ok(qualified(&host.to_string_lossy(), sender_domain));
    };
    let name = Some(setting.get_ref()).filter(|name| is_domain(name) || is_address(name));
    let what = "this is not a name such as shop.example.org, or an address such as [192.0.2.1]";
    name.cloned().ok_or_else(|| SettingError::at(setting, what))
}

/// Many servers refuse a name without a dot, and the names of loopback.
fn qualified(host: &str, domain: &str) -> String {
    match host {
        _ if !is_domain(host) || host.starts_with("localhost") => domain.to_owned(),
        _ if host.contains('.') || !is_domain(domain) => host.to_owned(),
        _ => format!("{host}.{domain}"),
    }
}

fn is_domain(name: &str) -> bool {
    let is_label = |label: &str| !label.is_empty() && label.chars().all(|c| c.is_ascii_alphanumeric() || c == '-');
    name.len() <= 255 && name.split('.').all(is_label)
}

fn is_address(name: &str) -> bool {
    let Some(address) = name.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')) else { return false };
    match address.strip_prefix("IPv6:") {
        Some(address) => address.parse::<Ipv6Addr>().is_ok(),
        None => address.parse::<Ipv4Addr>().is_ok(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_senders_domain_completes_or_replaces_a_host_name_that_servers_refuse() {
        let names = ["a.example", "web1", "localhost.localdomain", "a_b", ""].map(|host| qualified(host, "b.example"));
        assert_eq!(names, ["a.example", "web1.b.example", "b.example", "b.example", "b.example"]);
    }
}
