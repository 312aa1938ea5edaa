//! The address of the HTTP caller, so that the log can name the origin of a request to disconnect or ban a client.

use std::net::IpAddr;

tokio::task_local! {
    static ADDRESS: IpAddr;
}

/// The address of the HTTP client that the current task serves; `None` outside a request.
pub fn administrator() -> Option<IpAddr> {
    ADDRESS.try_with(|address| *address).ok()
}

/// Runs the handler of a request from this address.
pub fn as_administrator<F: Future>(address: IpAddr, handler: F) -> impl Future<Output = F::Output> {
    ADDRESS.scope(address, handler)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn an_address_is_visible_only_to_the_task_of_its_request() {
        let address = IpAddr::from([10, 0, 0, 7]);
        assert_eq!(administrator(), None);
        let inside = ADDRESS.scope(address, async {
            let other = tokio::spawn(async { administrator() }).await;
            (administrator(), other.expect("no panic"))
        });
        assert_eq!(inside.await, (Some(address), None));
    }
}
