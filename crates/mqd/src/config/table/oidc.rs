//! The keys under `[oidc]`: logins with tokens.

use crate::config::declare::section;

section! {
    [oidc]
    /// The OpenID Connect provider whose tokens are accepted, as their iss names it. Empty: none.
    issuer: Text = String::new();
    /// What a token's aud must contain. Needed with oidc.issuer.
    audience: Text = String::new();
    /// The claim in which oidc.audience is looked for. Cognito's access tokens have no aud, but client_id.
    audience_claim: Text = "aud".to_owned();
    /// The file or https URL of the provider's keys, a JWK set; read again every second or five minutes.
    /// Empty: the URL that the provider's discovery document names.
    keys: Text = String::new();
    /// The certificate authorities for the provider's https. Empty: the system's; the image has none.
    ca_file: Text = String::new();
    /// The claim with the user's name.
    user_claim: Text = "sub".to_owned();
    /// Put before that name, so that an account "admin" at the provider is not this cluster's admin.
    user_prefix: Text = "oidc:".to_owned();
    /// A claim with roles that a token's holder gets, such as "roles" or "realm_access.roles". Whoever can
    /// put "admin" there is an administrator. Empty: none.
    roles_claim: Text = String::new();
    /// The id of the console at the provider: a public client with PKCE, whose redirect URI is the console's
    /// address. Empty: the console logs in with passwords only.
    console_client_id: Text = String::new();
    /// The scopes that the console asks for. They must give an access token for oidc.audience.
    console_scope: Text = "openid".to_owned();
    /// The origin of the provider's token endpoint, if it is not that of oidc.issuer. The console may call it.
    console_origins: Origins = Vec::new();
}
