// Runs shell commands exactly as a reader would paste them from the documentation.

const SCRIPT_TIMEOUT_MS = 60_000

export interface ShellResult {
  code: number
  out: string
  err: string
}

export class ShellRun {
  readonly #child: Bun.Subprocess<'ignore', 'pipe', 'pipe'>
  readonly #result: Promise<ShellResult>
  /** The standard error output received so far, including the progress output of curl. */
  errSoFar = ''

  /**
   * Runs the script under `timeout`, which puts it and its children in their own process group and forwards signals to
   * the entire group.
   */
  constructor(
    script: string,
    folder: string,
    environment: Readonly<Record<string, string>> = {},
    timeoutMs = SCRIPT_TIMEOUT_MS,
  ) {
    this.#child = Bun.spawn(['timeout', '-k', '1', String(timeoutMs / 1000), 'bash', '-c', script], {
      cwd: folder,
      env: { ...process.env, ...environment },
      stdin: 'ignore',
      stdout: 'pipe',
      stderr: 'pipe',
    })
    this.#result = this.#collect()
  }

  get result(): Promise<ShellResult> {
    return this.#result
  }

  async end(): Promise<ShellResult> {
    this.#child.kill('SIGTERM')
    return this.#result
  }

  async #collect(): Promise<ShellResult> {
    const { stdout, stderr, exited } = this.#child
    const decoder = new TextDecoder()
    const reading = (async () => {
      for await (const chunk of stderr) this.errSoFar += decoder.decode(chunk, { stream: true })
    })()
    const [out, code] = await Promise.all([stdout.text(), exited, reading])
    return { code, out, err: this.errSoFar }
  }
}

/** Runs a script and returns its standard output. Throws if the exit code is not 0. */
export async function runShellScript(
  script: string,
  folder: string,
  environment: Readonly<Record<string, string>> = {},
): Promise<string> {
  const { code, out, err } = await new ShellRun(script, folder, environment).result
  if (code !== 0) throw new Error(`exit ${code} of: ${script}\n${err}\n${out}`)
  return out
}
