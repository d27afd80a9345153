// Runs a program as a container would, with bubblewrap: as process 1, without capabilities, on a read-only root file
// system and with its own host name. It shares the host's network.

import { $ } from 'bun'
import { readFileSync } from 'node:fs'

export interface ContainerSpec {
  /** The folder that becomes the root file system. */
  readonly root: string
  readonly command: readonly string[]
  readonly environment: Readonly<Record<string, string>>
  readonly hostname: string
  readonly uid: number
  readonly mounts: readonly { readonly source: string; readonly target: string; readonly isReadOnly: boolean }[]
}

const IS_ROOT = process.getuid?.() === 0

/** Gives `path` the owner that a container with this `uid` has on the host. */
export async function giveToContainerUser(path: string, uid: number): Promise<void> {
  if (IS_ROOT) await $`chown -R ${uid}:${uid} ${path}`
}

export class Container {
  readonly #child: Bun.Subprocess<'ignore', 'pipe', 'pipe'>
  /** Resolves to the exit code once all output has been read. */
  readonly exited: Promise<number>
  #output = ''

  constructor({ root, command, environment, hostname, uid, mounts }: ContainerSpec) {
    // Root switches to the real user id. Any other user is mapped to that id inside the namespace.
    const switchUser = IS_ROOT ? ['setpriv', `--reuid=${uid}`, `--regid=${uid}`, '--clear-groups'] : []
    const bubblewrap = [
      [
        'bwrap',
        '--unshare-user',
        '--uid',
        `${uid}`,
        '--gid',
        `${uid}`,
        '--unshare-pid',
        '--as-pid-1',
        '--die-with-parent',
      ],
      ['--unshare-uts', '--hostname', hostname, '--clearenv', '--chdir', '/'],
      ['--ro-bind', root, '/', '--proc', '/proc', '--dev', '/dev', '--tmpfs', '/tmp'],
      ...mounts.map(({ source, target, isReadOnly }) => [isReadOnly ? '--ro-bind' : '--bind', source, target]),
      ...Object.entries(environment).map(([name, value]) => ['--setenv', name, value]),
    ].flat()
    this.#child = Bun.spawn([...switchUser, ...bubblewrap, '--', ...command], {
      stdin: 'ignore',
      stdout: 'pipe',
      stderr: 'pipe',
    })
    this.exited = Promise.all([this.#collect(this.#child.stdout), this.#collect(this.#child.stderr)]).then(
      () => this.#child.exited,
    )
  }

  /** Everything that the program has written to stdout and stderr. */
  get output(): string {
    return this.#output
  }

  get isRunning(): boolean {
    return this.#child.exitCode === null && this.#child.signalCode === null
  }

  /** Sends SIGTERM to the program, which is the only child of bubblewrap, and resolves to its exit code. */
  stop(): Promise<number> {
    const { pid } = this.#child
    const program = Number.parseInt(readFileSync(`/proc/${pid}/task/${pid}/children`, 'utf8'))
    process.kill(program, 'SIGTERM')
    return this.exited
  }

  async kill(): Promise<void> {
    this.#child.kill('SIGKILL')
    await this.exited
  }

  async #collect(stream: ReadableStream<Uint8Array>): Promise<void> {
    const decoder = new TextDecoder()
    for await (const chunk of stream) this.#output += decoder.decode(chunk, { stream: true })
  }
}
