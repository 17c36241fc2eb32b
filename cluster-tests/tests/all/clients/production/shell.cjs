// A shell in an empty directory, for pages of the manual that start a quickstart.
const { spawn, spawnSync } = require("node:child_process")
const fs = require("node:fs")
const { tmpdir } = require("node:os")
const { join } = require("node:path")
const { waitFor } = require("./wait.cjs")

const { AERODB_BIN, NODE_PATH, PATH } = process.env

exports.listBlocks = (page, language) => page.split("```" + language).slice(1).map((rest) => rest.split("```")[0])

exports.QuickstartShell = class {
  /** The standard output since the last call of `run`. */
  output = ""

  /**
   * Uses nine of the 180 ports from `firstPort`. The quickstart needs consecutive ports, so they
   * must be below the range that the harness leases.
   */
  constructor(firstPort, variables = {}) {
    this.httpPort = firstPort + (process.pid % 20) * 9
    this.postgresPort = this.httpPort + 6
    const root = fs.mkdtempSync(join(tmpdir(), "manual-"))
    process.chdir(root)
    fs.mkdirSync("bin")
    fs.symlinkSync(AERODB_BIN, "bin/aerodb")
    const env = {
      ...variables,
      NODE_PATH,
      PATH: `${root}/bin:${PATH}`,
      HOME: root,
      AERODB_QUICKSTART_HTTP_PORT: this.httpPort,
      AERODB_QUICKSTART_PEER_PORT: this.httpPort + 3,
      AERODB_QUICKSTART_POSTGRES_PORT: this.postgresPort,
    }
    this.bash = spawn("bash", ["-e"], { env, stdio: ["pipe", "pipe", "inherit"] })
    this.bash.stdout.on("data", (chunk) => (this.output += chunk))
    this.bash.on("exit", () => process.exit(1))
    process.on("SIGTERM", () => process.exit(1))
    process.on("exit", () => {
      // Without the nodes, an app in the background fails and exits.
      spawnSync(AERODB_BIN, ["quickstart", "stop"], { env })
      fs.rmSync(root, { recursive: true })
    })
  }

  /** Returns a page of the manual, with this shell's ports in place of the default ones. */
  readPage(name) {
    return fs.readFileSync(join(__dirname, `../../../../../docs/${name}.md`), "utf8")
      .replace(/:740(\d)/g, (_, node) => `:${this.httpPort + Number(node) - 1}`)
      .replace(/:743(\d)/g, (_, node) => `:${this.postgresPort + Number(node) - 1}`)
  }

  /** Runs commands. If one fails, this process exits. */
  async run(script) {
    this.output = ""
    this.bash.stdin.write(`${script}\necho BLOCK_DONE\n`)
    await waitFor(script, () => this.output.includes("BLOCK_DONE"))
  }
}
