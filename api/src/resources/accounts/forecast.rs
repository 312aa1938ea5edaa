//! `/accounts/forecast`: the connected clients whose login nobody has checked.

use axum::extract::State;
use axum::response::Response;
use raftmq_api_types::{LoginForecast, MissingNode, UncheckedClient};

use crate::api::Api;
use crate::endpoints::Endpoints;
use crate::openapi::{Header, Operation, query};
use crate::reply::{self, Qualifiers};
use crate::{error::ApiError, http::parameters::Parameters};

pub(super) fn endpoints(endpoints: Endpoints) -> Endpoints {
    let summary = "Return the connected clients that required logins would disconnect";
    let operation = Operation::json::<LoginForecast>("get_login_forecast", summary)
        .for_accounts_tokens()
        .query([query::limit("_limit")])
        .header(Header::UnreachableNodes);
    endpoints.get("/accounts/forecast", forecast, operation)
}

async fn forecast(State(api): State<Api>, query: Parameters) -> Result<Response, ApiError> {
    let limit = query.limit()?;
    let answers = api.ask_all(|node| Box::pin(async move { node.unchecked_clients(limit).await }));
    let (mut forecast, mut qualifiers) = (LoginForecast::default(), Qualifiers::default());
    for (member, answer) in answers.await {
        let node_id = member.id;
        match answer {
            Ok(answer) => {
                forecast.count += answer.count;
                forecast
                    .clients
                    .extend(answer.clients.into_iter().map(|client| UncheckedClient {
                        clientid: client.client_id,
                        username: client.username,
                        ip_address: client.ip_address,
                        listener: client.listener,
                        node_id,
                        has_account: client.is_table_name,
                    }));
            }
            Err(error) => {
                qualifiers.unreachable.push(node_id);
                let error = error.to_string();
                forecast.missing_nodes.push(MissingNode { node_id, error });
            }
        }
    }
    forecast.clients.sort_by(|a, b| a.clientid.cmp(&b.clientid));
    forecast.clients.truncate(limit as usize);
    Ok(qualifiers.attach(reply::json(&forecast)))
}
