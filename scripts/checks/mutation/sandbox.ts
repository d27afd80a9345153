// Runs test files in a copy of the checkout, under bubblewrap. Mutated code can delete the wrong file or call the wrong
// address, so each run has its own processes, loopback network and /tmp, and cannot write to any file of the host.

import { cpSync, mkdirSync, mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { listFiles } from './targets.ts'

const SYSTEM_FOLDERS = ['/usr', '/bin', '/sbin', '/lib', '/lib64', '/etc', '/sys']
const TMP_BYTES_MAX = 2 * 1024 ** 3
/** The exit code of bubblewrap after SIGXCPU, which the kernel sends to a process that exceeds its processor time. */
const CPU_LIMIT_EXIT_CODE = 128 + 24

/** What a test file does when no mutant is switched on. */
export interface Baseline {
  readonly file: string
  /** How often the tests reach each mutant, by its id. */
  readonly hits: Readonly<Partial<Record<string, number>>>
  readonly cpuS: number
  readonly elapsedMs: number
}

/** A busy machine can cause `timeout`. It cannot cause `endless`, which is measured in processor time. */
export type RunResult = 'passed' | 'failed' | 'endless' | 'timeout'

interface RunOptions {
  readonly bwrapArgs: readonly string[]
  readonly cpuSMax: number | 'hard'
  readonly elapsedMsMax: number
}

export class Sandbox {
  readonly #folder = mkdtempSync(join(tmpdir(), 'naru-mutate-'))
  /** The copy of the checkout. */
  readonly checkout = join(this.#folder, 'checkout')
  readonly #root: string
  readonly #stop: AbortSignal

  /** Copies the checkout at `root`. `stop` ends the runs that are in progress. */
  constructor(root: string, stop: AbortSignal) {
    this.#root = root
    this.#stop = stop
    for (const file of listFiles(root)) cpSync(join(root, file), join(this.checkout, file))
    mkdirSync(join(this.checkout, 'node_modules'), { recursive: true })
  }

  /** Runs a test file without a mutant. If it fails, the error contains its output. */
  async measure(file: string): Promise<Baseline | Error> {
    const reports = mkdtempSync(join(this.#folder, 'report-'))
    const bwrapArgs = ['--bind', reports, '/report', '--setenv', 'MUTANT_REPORT', '/report/baseline.json']
    const startedAt = performance.now()
    const { result, output } = await this.#run(file, { bwrapArgs, cpuSMax: 'hard', elapsedMsMax: 900_000 })
    if (result !== 'passed') return new Error(output)
    const { hits, cpuS } = JSON.parse(readFileSync(join(reports, 'baseline.json'), 'utf8')) as Baseline
    return { file, hits, cpuS, elapsedMs: performance.now() - startedAt }
  }

  /** Runs a test file with one mutant, until the first failure. The limits are generous multiples of the baseline. */
  async tryMutant(id: string, { file, hits, cpuS, elapsedMs }: Baseline): Promise<RunResult> {
    const hitsMax = 100 * (hits[id] ?? 0) + 100_000
    const { result } = await this.#run(file, {
      bwrapArgs: ['--setenv', 'MUTANT_ID', id, '--setenv', 'MUTANT_HITS_MAX', String(hitsMax)],
      cpuSMax: Math.ceil(4 * cpuS + 3),
      elapsedMsMax: Math.ceil(6 * elapsedMs + 20_000),
    })
    return result
  }

  [Symbol.dispose](): void {
    rmSync(this.#folder, { recursive: true, force: true })
  }

  async #run(file: string, options: RunOptions): Promise<{ result: RunResult; output: string }> {
    if (this.#stop.aborted) return { result: 'timeout', output: '' }
    // If a mutant exhausts the memory, the kernel kills it before any other process.
    const limits = `ulimit -c 0; ulimit -S -t ${options.cpuSMax}; echo 1000 >/proc/self/oom_score_adj`
    const command = [
      ['bwrap', '--unshare-all', '--die-with-parent', '--new-session', '--cap-drop', 'ALL'],
      SYSTEM_FOLDERS.flatMap((folder) => ['--ro-bind-try', folder, folder]),
      ['--proc', '/proc', '--dev', '/dev', '--size', String(TMP_BYTES_MAX), '--tmpfs', '/tmp'],
      ['--ro-bind', process.execPath, '/tools/bun'],
      ['--ro-bind', join(import.meta.dir, 'preload.ts'), '/tools/preload.ts'],
      ['--ro-bind', this.checkout, '/naru', '--chdir', '/naru'],
      ['--ro-bind-try', join(this.#root, 'node_modules'), '/naru/node_modules'],
      ['--clearenv', '--setenv', 'PATH', '/tools:/usr/bin:/bin', '--setenv', 'HOME', '/tmp'],
      // A short run never recovers the cost of the last compiler tier.
      ['--setenv', 'BUN_JSC_useFTLJIT', '0', '--setenv', 'BUN_JSC_numberOfGCMarkers', '1'],
      options.bwrapArgs,
      ['bash', '-c', `${limits}; exec "$@"`, 'bash'],
      ['bun', 'test', '--bail', '--only-failures', '--timeout=3600000', '--preload=/tools/preload.ts', `./${file}`],
    ].flat()
    const child = Bun.spawn(command, {
      stdout: 'ignore',
      stderr: 'pipe',
      signal: this.#stop,
      timeout: options.elapsedMsMax,
      killSignal: 'SIGKILL',
    })
    const [output, exitCode] = await Promise.all([child.stderr.text(), child.exited])
    return { result: classifyRun(exitCode, output), output }
  }
}

/** Interprets the end of `bun test`. A process that was killed proves nothing about the mutant. */
function classifyRun(exitCode: number, output: string): RunResult {
  if (exitCode === 0) return 'passed'
  if (exitCode === CPU_LIMIT_EXIT_CODE) return 'endless'
  if (output.startsWith('bwrap:')) throw new Error(`the sandbox did not start: ${output}`)
  return exitCode > 128 || /^\s*\^ .*timed out/m.test(output) ? 'timeout' : 'failed'
}
