//! Requests and responses about OpenID Connect issuers.

use handfast_access::{Account, Issuer, IssuerChange, IssuerSettings, Request as Access, State};
use handfast_state_machine::Request;
use handfast_wire::{Malformed, ShownKey, v1};

use super::Decoded;
use crate::auth::oidc::{ProviderStatus, check_settings};

/// A request that involves an identity provider or its cached keys.
#[derive(Debug, Clone)]
pub enum OidcRequest {
    Renew(ShownKey),
    List,
    Set { name: String, settings: Box<IssuerSettings> },
}

pub fn set(wire: v1::Issuer) -> Result<Decoded, Malformed> {
    let v1::Issuer { name, url, audience, console_client, groups_claim, ca, bare_client_ids } = wire;
    let settings = Box::new(IssuerSettings { url, audience, console_client, groups_claim, ca, bare_client_ids });
    check_settings(&settings).map_err(Malformed::Issuer)?;
    Ok(Decoded::Oidc(OidcRequest::Set { name, settings }))
}

pub fn issuer_change(name: String, change: IssuerChange) -> Request {
    Request::Access(Access::Issuer { name, change: Box::new(change) })
}

pub fn encode_issuer(users: &State, name: &str, issuer: &Issuer, status: ProviderStatus) -> v1::IssuerStatus {
    let IssuerSettings { url, audience, console_client, groups_claim, ca, bare_client_ids } = issuer.settings.clone();
    let name_of = |id| users.name_of(id).to_string();
    let accounts = issuer.accounts.iter().map(|(subject, account)| v1::IssuerAccount {
        subject: subject.clone(),
        user: name_of(account.user()),
        automatic: matches!(account, Account::Automatic { .. }),
        groups: users.mapped_groups(account.user()).iter().copied().map(name_of).collect(),
    });
    let groups =
        issuer.mappings.iter().map(|(value, id)| v1::IssuerGroup { value: value.clone(), group: name_of(*id) });
    v1::IssuerStatus {
        issuer: Some(v1::Issuer {
            name: name.to_owned(),
            url,
            audience,
            console_client,
            groups_claim,
            ca,
            bare_client_ids,
        }),
        accounts: accounts.collect(),
        groups: groups.collect(),
        keys: u32::try_from(status.keys).unwrap_or(u32::MAX),
        problem: status.problem,
    }
}
