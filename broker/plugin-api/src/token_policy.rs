//! Tells the loader how this node checks JSON Web Tokens.

use crate::Name;

/// The settings of `rmqtt-auth-jwt` that concern other plugins.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TokenPolicy {
    /// The names that the holder of a token cannot choose.
    pub proved_names: Vec<Name>,
    /// Whether the operator has set `validate_claims.aud`.
    pub is_audience_given: bool,
    /// Whether the operator has decided on expired connections, by `disconnect_if_expiry` or `validate_claims.exp`.
    pub is_expiry_given: bool,
}
