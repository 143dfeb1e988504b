//! Tokens, login cookies, and the documents of an identity provider. One JSON input serves as header, claims, UserInfo,
//! key set and discovery document, because mutations would not get through Base64 and a signature.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use handfast_access::{CLIENT_PREFIX, Issuer, IssuerSettings};
use handfast_protocol::{Timestamp, UserId};
use handfast_server::auth::oidc::key_set::KeySet;
use handfast_server::auth::oidc::token::{Claims, Token};
use handfast_server::auth::oidc::{Login, Metadata};
use serde_json::{Value, json};

const NOW: Timestamp = Timestamp(1_000_000);

pub fn check(bytes: &[u8]) {
    let (encoded, document) =
        (URL_SAFE_NO_PAD.encode(bytes), serde_json::from_slice::<Value>(bytes).unwrap_or_default());
    let keys = KeySet::read(&document).unwrap_or_default();
    for text in [String::from_utf8_lossy(bytes).into_owned(), format!("{encoded}.{encoded}.AAAA")] {
        assert!(Token::parse(&text).and_then(|token| token.verify(&keys, NOW)).is_err(), "nobody has signed it");
    }
    if let Some(login) = Login::from_cookie(&encoded) {
        assert_eq!(login.to_cookie(), encoded);
    }
    if let Ok(metadata) = Metadata::read("https://id", &document) {
        assert_eq!(metadata.keys_url.scheme(), "https");
        assert!(metadata.user_info_url.iter().all(|url| url.scheme() == "https"));
    }
    let groups_claim = Some("a.b.roles".to_owned());
    let settings = IssuerSettings { audience: "queues".to_owned(), groups_claim, ..IssuerSettings::default() };
    let issuer = Issuer { settings, mappings: [("clerk".to_owned(), UserId::FIRST)].into(), ..Issuer::default() };
    let mut login = Claims::read("JWT", json!({"sub": "7", "exp": 2000}), NOW).expect("the token is valid");
    assert_eq!(login.add_user_info(&document, &issuer.settings).is_ok(), document["sub"] == "7");
    let identity = login.identity(&issuer);
    assert!(identity.subject == "7" && (identity.values.is_empty() || document["sub"] == "7"));
    if let Ok(claims) = Claims::read("at+jwt", document.clone(), NOW) {
        for text in [&claims.subject, &claims.identity(&issuer).name] {
            assert_eq!(text.starts_with(CLIENT_PREFIX), document.get("sub").is_none());
        }
    }
    let audiences = document["aud"].to_string();
    if let Ok(claims) = Claims::read("JWT", document, NOW) {
        assert!(claims.ends > NOW && !claims.subject.is_empty());
        assert!(claims.check_access(&issuer.settings).is_err() || audiences.contains("\"queues\""));
        assert!(claims.check_login("console", "n").is_err() || audiences.contains("\"console\""));
        assert!(claims.identity(&issuer).values.iter().all(|value| value == "clerk"));
    }
}
