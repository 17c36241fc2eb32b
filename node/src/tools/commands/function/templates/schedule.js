// Runs on a cron schedule, such as every day at 03:00 Oslo time:
//
//   aerodb function deploy NAME.js --schedule "0 3 * * *" --time-zone Europe/Oslo

Deno.serve(async (request) => {
  const { scheduled_at } = await request.json();
  console.log("scheduled at", scheduled_at);
  return new Response("done");
});
