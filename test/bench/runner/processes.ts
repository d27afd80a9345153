// Starts the child processes of a comparison, tracks them for cleanup, and reads their resource use from /proc.

import { readdirSync, readFileSync } from 'node:fs'
import type { Subprocess } from 'bun'

/** Unit of the CPU times in /proc. It is the same on all Linux systems that Bun supports. */
const CLOCK_TICKS_PER_S = 100
const WAIT_TIMEOUT_MS = 120_000

const children = new Set<Subprocess>()

/** Registers a child process for {@link killChildren}. */
export function track<Child extends Subprocess>(child: Child): Child {
  children.add(child)
  void child.exited.then(() => children.delete(child))
  return child
}

export function killChildren(): void {
  for (const child of children) child.kill('SIGKILL')
}

/** Runs a command to its end. Throws an error with the command's output if it fails. */
export async function runCommand(
  command: string[],
  options: { cwd?: string; env?: Record<string, string> } = {},
): Promise<void> {
  const child = track(Bun.spawn(command, { ...options, env: { ...process.env, ...options.env }, stderr: 'pipe' }))
  const [stdout, stderr, exitCode] = await Promise.all([child.stdout.text(), child.stderr.text(), child.exited])
  if (exitCode !== 0) throw new Error(`${command[0]} exited with code ${exitCode}: ${(stdout + stderr).slice(-2_000)}`)
}

/** Calls `probe` until it returns a value other than null. */
export async function waitFor<Value>(subject: string, probe: () => Promise<Value | null>): Promise<Value> {
  const deadline = performance.now() + WAIT_TIMEOUT_MS
  while (performance.now() < deadline) {
    const value = await probe()
    if (value !== null) return value
    await Bun.sleep(20)
  }
  throw new Error(`Timed out waiting for ${subject}`)
}

/** Returns the user and system CPU time of all threads of a process. */
export function readCpuSeconds(pid: number): number {
  return parseCpuSeconds(readFileSync(`/proc/${pid}/stat`, 'utf8'))
}

/** Returns the CPU time of each thread with which the JVM or Bun compiles code, by its id. */
export function readCompilerSeconds(pid: number): [thread: string, seconds: number][] {
  return readdirSync(`/proc/${pid}/task`).flatMap((thread): [string, number][] => {
    try {
      const stat = readFileSync(`/proc/${pid}/task/${thread}/stat`, 'utf8')
      return /\((C\d Compiler|JITWorker|HelperThread)/.test(stat) ? [[thread, parseCpuSeconds(stat)]] : []
    } catch {
      // The thread has ended.
      return []
    }
  })
}

function parseCpuSeconds(stat: string): number {
  const [userTicks, systemTicks] = stat
    .slice(stat.lastIndexOf(')') + 2)
    .split(' ')
    .slice(11, 13)
  return (Number(userTicks) + Number(systemTicks)) / CLOCK_TICKS_PER_S
}

export function readMemoryMiB(pid: number, field: 'VmRSS' | 'RssAnon'): number {
  return Number(new RegExp(`^${field}:\\s*(\\d+) kB`, 'm').exec(readFileSync(`/proc/${pid}/status`, 'utf8'))![1]) / 1024
}
