const { setTimeout: sleep } = require("node:timers/promises")

const WAIT_MS_MAX = 90_000
const POLL_INTERVAL_MS = 100

/** Polls until `check` returns a truthy value without throwing, and returns that value. */
exports.waitFor = async (what, check) => {
  const deadline = Date.now() + WAIT_MS_MAX
  let cause
  while (Date.now() < deadline) {
    try {
      const value = await check()
      if (value) return value
    } catch (error) {
      cause = error
    }
    await sleep(POLL_INTERVAL_MS)
  }
  throw new Error(`timed out waiting for ${what}`, { cause })
}
