// Uses npm packages, which are bundled when you deploy the function:
//
//   npm install @supabase/supabase-js
//   aerodb function deploy NAME.js

import { createClient } from "@supabase/supabase-js";

Deno.serve(async (request) => {
  // Forward the caller's token so that row-level security policies apply to the caller.
  const authorization = request.headers.get("Authorization") ?? "";
  const supabase = createClient(Deno.env.get("SUPABASE_URL"), Deno.env.get("SUPABASE_ANON_KEY"), {
    global: { headers: { Authorization: authorization } },
  });
  const { data, error } = await supabase.from("notes").select();
  return Response.json(error ?? data, { status: error ? 400 : 200 });
});
