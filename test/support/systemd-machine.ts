// Boots a copy of a Debian root file system with systemd-nspawn, in its own namespaces and without a network. Needs root.

import { $ } from 'bun'
import { existsSync, mkdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { createScratchFolder, pollUntilTrue } from './broker-process.ts'

const BOOT_TIMEOUT_MS = 120_000

/** Returns this process's directory in each cgroup hierarchy that systemd manages. */
function findOwnCgroups(): string[] {
  const isHybrid = existsSync('/sys/fs/cgroup/systemd')
  return readFileSync('/proc/self/cgroup', 'utf8')
    .split('\n')
    .flatMap((line) => {
      const [, controllers, path] = line.split(':')
      if (controllers === 'name=systemd') return [join('/sys/fs/cgroup/systemd', path)]
      return controllers === '' ? [join('/sys/fs/cgroup', isHybrid ? 'unified' : '', path)] : []
    })
}

export class SystemdMachine {
  readonly #scratch = createScratchFolder('systemd')
  readonly #name = `naru-systemd-${crypto.randomUUID()}`
  /** systemd-nspawn takes over its cgroup, so the machine gets one of its own, with one name in all hierarchies. */
  readonly #cgroups = findOwnCgroups().map((parent) => join(parent, this.#name))
  #nspawn: Bun.Subprocess | null = null
  #initPid = ''

  /** The root file system of the machine, as seen from the host. */
  get root(): string {
    return join(this.#scratch.folder, 'root')
  }

  async boot(template: string, hostname: string): Promise<void> {
    await $`cp -a ${template} ${this.root}`
    await Bun.write(join(this.root, 'etc/hostname'), `${hostname}\n`)
    await Bun.write(join(this.root, 'etc/hosts'), `127.0.0.1 localhost ${hostname}\n`)
    for (const cgroup of this.#cgroups) mkdirSync(cgroup)
    const enter = this.#cgroups.map((cgroup) => `echo $$ >${$.escape(cgroup)}/cgroup.procs && `).join('')
    const flags =
      '--boot --register=no --keep-unit --private-network --console=pipe --link-journal=no --resolv-conf=off --timezone=off'
    const script = `${enter}mount -t tmpfs tmpfs /run && exec systemd-nspawn ${flags} -D "$0" --hostname "$1"`
    const nspawn = Bun.spawn(['unshare', '--mount', 'sh', '-c', script, this.root, hostname], {
      stdio: ['ignore', 'ignore', 'inherit'],
    })
    this.#nspawn = nspawn
    await pollUntilTrue(Date.now() + BOOT_TIMEOUT_MS, async () => {
      if (nspawn.exitCode !== null) return true
      // Until the child has become systemd, its namespaces may still be those of the host.
      this.#initPid = (await $`pgrep -x -P ${nspawn.pid} systemd`.text()).trim()
      return /running|degraded/.test(await this.run('systemctl is-system-running || true'))
    })
    if (nspawn.exitCode !== null) throw new Error(`systemd-nspawn exited with ${nspawn.exitCode}`)
  }

  /** Runs a shell script as root in the machine, and returns its output. Throws with the journal if a command fails. */
  async run(script: string): Promise<string> {
    const environment = ['PATH=/usr/sbin:/usr/bin:/sbin:/bin', 'HOME=/root']
    const shell = ['nsenter', '--all', '--target', this.#initPid, 'env', '-i', ...environment, 'bash', '-ec']
    const { exitCode, stdout, stderr } = await $`${shell} ${`sudo() { "$@"; }\n${script}`}`.nothrow().quiet()
    if (exitCode === 0) return stdout.toString().trim()
    const journal = await $`${shell} ${'journalctl --no-pager -n 30'}`.nothrow().text()
    throw new Error(`exit ${exitCode} of: ${script}\n${stdout.toString()}${stderr.toString()}\n${journal}`)
  }

  async powerOff(): Promise<void> {
    this.#nspawn?.kill('SIGTERM')
    await this.#nspawn?.exited
    for (const cgroup of this.#cgroups) if (existsSync(cgroup)) await $`find ${cgroup} -depth -type d -delete`
    this.#scratch.remove()
  }
}
