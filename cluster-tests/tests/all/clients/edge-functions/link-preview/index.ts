// Reads the title and the picture of a page.
import * as cheerio from "npm:cheerio"

Deno.serve(async (request) => {
  const { url } = await request.json()
  const page = await fetch(url, { headers: { "User-Agent": "Mozilla/5.0 (preview)" }, signal: AbortSignal.timeout(60_000) })
  const $ = cheerio.load(await page.text())
  const links = $("main a[href]").map((_, link) => new URL($(link).attr("href")!, page.url).pathname).get()
  return Response.json({ title: $("meta[property='og:title']").attr("content") ?? $("title").text(), links })
})
