//! `token`: named tokens of the HTTP API.

use super::{Listing, Removal, for_each};
use crate::ctl::{
    Failure,
    output::{cells, name, or_empty, printable, shown_time, table::Table},
    request::{Server, json, typed},
};
use clap::{Args, Subcommand, ValueEnum};
use raftmq_api_types::TokenRow;
use serde_json::json as object;

const TOKENS: &str = "/accounts/tokens";

/// The commands for tokens.
#[derive(Debug, PartialEq, Subcommand)]
pub enum TokenCommand {
    /// Add a token, and print it once
    #[command(
        after_help = "Once the cluster has a token, every request needs one. Put it into RAFTMQ_TOKEN."
    )]
    Add(Add),
    /// List the names and scopes of the tokens
    List(Listing),
    /// Revoke tokens
    #[command(visible_alias = "revoke", alias = "delete")]
    Remove(Removal),
}

/// A new token.
#[derive(Debug, PartialEq, Args)]
pub struct Add {
    /// The name under which the audit log records its changes
    name: String,
    /// The requests that the token may make
    #[arg(long, default_value = "full")]
    scope: Scope,
}

#[derive(Clone, Copy, Debug, PartialEq, ValueEnum)]
enum Scope {
    /// All requests
    Full,
    /// Requests that change nothing
    #[value(alias = "read_only")]
    ReadOnly,
    /// Users, groups and roles, but not tokens
    Accounts,
}

pub async fn perform(server: &Server, command: TokenCommand) -> Result<(), Failure> {
    match command {
        TokenCommand::Add(add) => {
            let scope = match add.scope {
                Scope::Full => "full",
                Scope::ReadOnly => "read_only",
                Scope::Accounts => "accounts",
            };
            for_each(server, &[add.name], async |one: &str| {
                let body = object!({"name": one, "scope": scope});
                let answer = json(&server.post(TOKENS, &body).await?)?;
                let token = printable(&or_empty(typed::<TokenRow>(&answer)?.token));
                let text = format!(
                    "Added token {}. Its value, shown only once: {token}\n",
                    name(one)
                );
                Ok((answer, text))
            })
            .await
        }
        TokenCommand::List(listing) => {
            server.show_rows(&listing.rows(server, TOKENS, Vec::new()).await?, table)
        }
        TokenCommand::Remove(removal) => {
            removal.confirm("token", "All nodes refuse a removed token at once.")?;
            removal.run(server, "token").await
        }
    }
}

fn table(tokens: &[TokenRow]) -> String {
    let mut table = Table::new(["name", "scope", "created"]).of_names();
    for token in tokens {
        let scope = token.scope.to_string().replace('_', "-");
        table.row(cells![token.name, scope, shown_time(&token.created_at)]);
    }
    table.render()
}
