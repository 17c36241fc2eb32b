// Reads one row. AeroDB and Node.js both run this file.
import { createClient } from "@supabase/supabase-js"

Deno.serve(async () => {
  const key = Deno.env.get("SUPABASE_SERVICE_ROLE_KEY")
  const supabase = createClient(Deno.env.get("SUPABASE_URL"), key, {
    auth: { persistSession: false, autoRefreshToken: false },
  })
  const { data, error } = await supabase.from("notes").select().eq("id", "a").single()
  return Response.json(error ?? data, { status: error ? 500 : 200 })
})
