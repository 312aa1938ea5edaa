//! A browser page: navigation, inspection and input, and the page's errors and requests.

use std::path::Path;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};

use super::wire::Wire;
use crate::wait::eventually;

/// A page of a browser. Elements are named by CSS selectors.
pub struct Page {
    wire: Wire,
    session: String,
}

impl Page {
    pub(super) async fn open(wire: Wire) -> Self {
        let target = wire.ask(None, "Target.createTarget", json!({"url": "about:blank"}));
        let target = target.await.expect("a page")["targetId"].take();
        let attach = json!({"targetId": target, "flatten": true});
        let attached = wire.ask(None, "Target.attachToTarget", attach).await;
        let session = attached.expect("a session")["sessionId"].take();
        let session = session.as_str().expect("its identifier").to_owned();
        let page = Self { wire, session };
        for domain in ["Page", "Runtime", "Log", "Network"] {
            page.ask(&format!("{domain}.enable"), json!({})).await;
        }
        page
    }

    async fn ask(&self, method: &str, parameters: Value) -> Value {
        self.wire
            .ask(Some(&self.session), method, parameters)
            .await
            .unwrap_or_else(|error| panic!("{error}"))
    }

    /// Navigates to a URL.
    ///
    /// # Panics
    /// When it cannot be loaded.
    pub async fn go(&self, url: &str) {
        let answer = self.ask("Page.navigate", json!({"url": url})).await;
        assert_eq!(answer.get("errorText"), None, "{url}");
    }

    /// The size of the page in CSS pixels, as a phone or as a desktop.
    pub async fn resize(&self, width: u32, height: u32) {
        let size = json!({
            "width": width, "height": height, "deviceScaleFactor": 1, "mobile": width < 700,
        });
        self.ask("Emulation.setDeviceMetricsOverride", size).await;
    }

    /// Sets the system's preferred colour scheme: `light` or `dark`.
    pub async fn prefer(&self, scheme: &str) {
        let feature = json!({"name": "prefers-color-scheme", "value": scheme});
        self.ask("Emulation.setEmulatedMedia", json!({"features": [feature]}))
            .await;
    }

    /// Names a client on another machine in every request, as a proxy does.
    pub async fn call_as_other_machine(&self) {
        let headers = json!({"headers": {"X-Forwarded-For": "192.0.2.1"}});
        self.ask("Network.setExtraHTTPHeaders", headers).await;
    }

    /// The value of a JavaScript expression.
    ///
    /// # Errors
    /// The expression threw an exception, or the page was reloaded meanwhile.
    pub async fn try_value(&self, expression: &str) -> Result<Value, String> {
        let question = json!({"expression": expression, "returnByValue": true});
        let mut answer = self
            .wire
            .ask(Some(&self.session), "Runtime.evaluate", question)
            .await?;
        match answer.get("exceptionDetails") {
            Some(thrown) => Err(format!("{expression}: {thrown}")),
            None => Ok(answer["result"]["value"].take()),
        }
    }

    /// Waits until an expression is true.
    ///
    /// # Panics
    /// On timeout. The message contains the text of the page.
    pub async fn wait_for(&self, expression: &str, deadline: Duration) {
        eventually(expression, deadline, async || {
            let last = match self.try_value(expression).await {
                Ok(Value::Bool(true)) => return Ok(()),
                Ok(value) => value.to_string(),
                Err(error) => error,
            };
            let text = self.try_value("document.body.innerText").await;
            Err(format!(
                "{last}; errors: {:?}; the page:\n{}",
                self.errors(),
                text?.as_str().unwrap_or_default()
            ))
        })
        .await;
    }

    /// Waits until an element is there whose text contains `text`.
    ///
    /// # Panics
    /// When there is none before the deadline.
    pub async fn wait_for_text(&self, selector: &str, text: &str, deadline: Duration) {
        let (selector, text) = (json!(selector), json!(text));
        let expression = format!(
            "[...document.querySelectorAll({selector})].some((found) => found.textContent.includes({text}))"
        );
        self.wait_for(&expression, deadline).await;
    }

    /// Waits for an element and clicks it.
    ///
    /// # Panics
    /// When there is none before the deadline.
    pub async fn click(&self, selector: &str, deadline: Duration) {
        let selector = json!(selector);
        let found = format!("document.querySelector({selector}) !== null");
        self.wait_for(&found, deadline).await;
        let click = format!("document.querySelector({selector}).click()");
        self.try_value(&click).await.expect("a click");
    }

    /// Presses `Enter` or `Escape`, as a keyboard does.
    pub async fn press(&self, key: &str) {
        let (code, text) = if key == "Enter" { (13, "\r") } else { (27, "") };
        for kind in ["keyDown", "keyUp"] {
            let event =
                json!({"type": kind, "key": key, "windowsVirtualKeyCode": code, "text": text});
            self.ask("Input.dispatchKeyEvent", event).await;
        }
    }

    /// Clicks an element with the mouse. A `count` of 2 is the second half of a double click.
    ///
    /// # Panics
    /// When there is no such element.
    pub async fn click_by_mouse(&self, selector: &str, count: u32) {
        let selector = json!(selector);
        let place = format!("document.querySelector({selector}).getBoundingClientRect().toJSON()");
        let place = self.try_value(&place).await.expect("an element");
        let inside = |edge: &str| place[edge].as_f64().expect("a number") + 5.0;
        for kind in ["mousePressed", "mouseReleased"] {
            let event = json!({
                "type": kind, "x": inside("left"), "y": inside("top"), "button": "left", "clickCount": count,
            });
            self.ask("Input.dispatchMouseEvent", event).await;
        }
    }

    /// Types into a field in place of the text there.
    ///
    /// # Panics
    /// When there is no such field before the deadline.
    pub async fn fill(&self, field: &str, text: &str, deadline: Duration) {
        let (selector, text) = (json!(field), json!(text));
        let found = format!("document.querySelector({selector}) !== null");
        self.wait_for(&found, deadline).await;
        let typed = format!("document.querySelector({selector}).value = {text}");
        self.try_value(&typed).await.expect("a field");
    }

    /// Replaces the text of a form field and submits the form.
    ///
    /// # Panics
    /// When there is no such field before the deadline.
    pub async fn submit(&self, field: &str, text: &str, deadline: Duration) {
        let (selector, text) = (json!(field), json!(text));
        let found = format!("document.querySelector({selector}) !== null");
        self.wait_for(&found, deadline).await;
        let typed = format!(
            "{{ const field = document.querySelector({selector}); field.value = {text}; field.form.requestSubmit(); }}"
        );
        self.try_value(&typed).await.expect("a form");
    }

    /// Errors that the page logged or threw, and those that the browser logged about it.
    #[must_use]
    pub fn errors(&self) -> Vec<String> {
        self.wire
            .events(&self.session, |method, event| match method {
                "Runtime.exceptionThrown" => Some(event["exceptionDetails"].to_string()),
                "Runtime.consoleAPICalled" if event["type"] == "error" => Some(event.to_string()),
                "Log.entryAdded" if event["entry"]["level"] == "error" => {
                    Some(event["entry"].to_string())
                }
                _ => None,
            })
    }

    /// The addresses of all requests that the page made.
    #[must_use]
    pub fn requests(&self) -> Vec<String> {
        self.wire.events(&self.session, |method, event| {
            let url = event["request"]["url"].as_str()?;
            (method == "Network.requestWillBeSent").then(|| url.to_owned())
        })
    }

    /// Writes a picture (PNG) of the whole page.
    ///
    /// # Panics
    /// When it cannot be written.
    pub async fn picture(&self, file: &Path) {
        self.ask("Page.bringToFront", json!({})).await;
        let question = json!({"format": "png", "captureBeyondViewport": true});
        let answer = self.ask("Page.captureScreenshot", question).await;
        let bytes = STANDARD.decode(answer["data"].as_str().unwrap_or_default());
        std::fs::write(file, bytes.expect("base64")).expect("a picture");
    }
}
