//! JavaScript instances: their isolation from each other, and their request bodies.

use aerodb_api_functions as functions;
use axum::routing::post;

use super::functions::with_functions;
use super::*;
use crate::router::in_process;

/// Runs the action that its path names, and returns the result with the instance's call count.
const PROBE: &str = r#"let calls = 0;
const ACTIONS = {
  random: () => [Math.random(), crypto.randomUUID(), Deno.env.get("SUPABASE_SERVICE_ROLE_KEY")],
  echo: (request) => new Response(request.body),
  copy: async (request) => new Response(await new Request(request).text()),
  amend: async (request) => new Response(await new Request(new Request(request), { headers: { a: "b" } }).text()),
  pipe: (request) => new Response(request.body.pipeThrough(new TransformStream())),
  resend: async (request) => new Response(await (await fetch(request)).text()),
  proxy: async (request) => new Response(await (await fetch(new URL("resend", request.url), request)).text()),
};
Deno.serve(async (request) => {
  calls += 1;
  const result = await ACTIONS[new URL(request.url).pathname.split("/")[2]](request);
  return result instanceof Response ? result : Response.json({ calls, result });
});"#;

const SETTINGS: &str = "/admin/functions/probe";

async fn start_with_probe(dir: &TempDir) -> TestApi {
    // The URL that the action `resend` sees as its own.
    let routes = Router::new().route("/probe/resend", post(echo));
    let api = TestApi::with(with_functions(dir), Limits::default(), routes).await;
    functions::start(&api.state, in_process(&api.service));
    let kind = [("content-type", "text/javascript")];
    let deployed = api.send(Method::PUT, SETTINGS, &kind, PROBE).await;
    assert_eq!(deployed.status, 200, "{deployed:?}");
    api
}

async fn echo(body: Bytes) -> Bytes {
    body
}

#[tokio::test(flavor = "multi_thread")]
async fn every_invocation_gets_a_new_instance() {
    let dir = TempDir::new().unwrap();
    let api = start_with_probe(&dir).await;
    let first = api.get("/functions/v1/probe/random").await.json();
    let second = api.get("/functions/v1/probe/random").await.json();
    assert!(first["calls"] == 1 && second["calls"] == 1, "{first} {second}");
    for index in 0..3_usize {
        assert_ne!(first["result"][index], second["result"][index]);
    }
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn request_bodies_can_be_copied_piped_and_forwarded() {
    let dir = TempDir::new().unwrap();
    let api = start_with_probe(&dir).await;
    for action in ["echo", "copy", "amend", "pipe", "resend", "proxy"] {
        let path = format!("/functions/v1/probe/{action}");
        let response = api.send(Method::POST, &path, &[], "sent").await;
        assert_eq!(response.body, "sent", "{action}: {response:?}");
    }
    api.end().await;
}
