// Deploy it:   aerodb function deploy NAME.js
// Invoke it:   aerodb function invoke NAME --data '{"name":"Ada"}'
//              supabase.functions.invoke("NAME", { body: { name: "Ada" } })

Deno.serve(async (request) => {
  const { name = "world" } = request.body ? await request.json().catch(() => ({})) : {};
  console.log("greeting", name);
  return Response.json({ message: `Hello, ${name}!` });
});
