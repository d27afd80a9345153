// Runs a Kubernetes control plane on loopback: etcd, the API server and the controller manager. There is no scheduler
// and no kubelet, so tests set the status of pods themselves.

import { $ } from 'bun'
import { openSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { createScratchFolder, pollUntilTrue } from './broker-process.ts'
import { findFreePort } from './free-port.ts'
import { runShellScript } from './shell.ts'

const START_TIMEOUT_MS = 180_000

export class ControlPlane {
  readonly #scratch = createScratchFolder('kubernetes')
  readonly #processes: Bun.Subprocess[] = []
  readonly #port = findFreePort()
  readonly #token = crypto.randomUUID()

  /** The working directory of `run`. It links to the repository's `scripts`, so that documented commands work. */
  get folder(): string {
    return this.#scratch.folder
  }

  async start(): Promise<void> {
    const [etcd, peer] = [findFreePort(), findFreePort()].map((port) => `http://127.0.0.1:${port}`)
    symlinkSync(join(import.meta.dir, '../../scripts'), join(this.folder, 'scripts'))
    await $`openssl genrsa -out accounts.key 2048`.cwd(this.folder).quiet()
    writeFileSync(join(this.folder, 'tokens.csv'), `${this.#token},admin,admin,system:masters\n`)
    const config = {
      apiVersion: 'v1',
      kind: 'Config',
      clusters: [
        { name: 'test', cluster: { server: `https://127.0.0.1:${this.#port}`, 'insecure-skip-tls-verify': true } },
      ],
      users: [{ name: 'admin', user: { token: this.#token } }],
      contexts: [{ name: 'test', context: { cluster: 'test', user: 'admin' } }],
      'current-context': 'test',
    }
    writeFileSync(join(this.folder, 'kubeconfig'), JSON.stringify(config), { mode: 0o600 })
    this.#spawn('etcd', `--listen-client-urls=${etcd} --advertise-client-urls=${etcd} --listen-peer-urls=${peer}`)
    this.#spawn(
      'kube-apiserver',
      `--etcd-servers=${etcd} --bind-address=127.0.0.1 --secure-port=${this.#port} --cert-dir=certificates`,
      '--advertise-address=127.0.0.1 --endpoint-reconciler-type=none --service-cluster-ip-range=10.96.0.0/24',
      '--token-auth-file=tokens.csv --authorization-mode=RBAC --service-account-issuer=test',
      '--service-account-key-file=accounts.key --service-account-signing-key-file=accounts.key',
    )
    await this.#waitFor('kube-apiserver', '/readyz')
    this.#spawn(
      'kube-controller-manager',
      '--kubeconfig=kubeconfig --secure-port=0 --leader-elect=false --use-service-account-credentials',
    )
    await this.#waitFor('kube-controller-manager', '/api/v1/namespaces/default/serviceaccounts/default')
  }

  #spawn(program: string, ...flags: string[]): void {
    const log = openSync(join(this.folder, `${program}.log`), 'w')
    this.#processes.push(
      Bun.spawn([program, ...flags.join(' ').split(' ')], { cwd: this.folder, stdio: ['ignore', log, log] }),
    )
  }

  async #waitFor(program: string, path: string): Promise<void> {
    await pollUntilTrue(Date.now() + START_TIMEOUT_MS, async () => (await this.request('GET', path)).ok).catch(() => {
      throw new Error(
        `${program} did not start:\n${readFileSync(join(this.folder, `${program}.log`), 'utf8').slice(-3000)}`,
      )
    })
  }

  /** Sends a request as the administrator. The body of a `PATCH` is a JSON merge patch. */
  request(method: string, path: string, body?: unknown): Promise<Response> {
    const type = method === 'PATCH' ? 'application/merge-patch+json' : 'application/json'
    return fetch(`https://127.0.0.1:${this.#port}${path}`, {
      method,
      headers: { authorization: `Bearer ${this.#token}`, 'content-type': type },
      body: body === undefined ? null : JSON.stringify(body),
      tls: { rejectUnauthorized: false },
    })
  }

  /** Runs a shell script in which `kubectl` and `helm` use this control plane. Throws if a command fails. */
  run(script: string): Promise<string> {
    return runShellScript(`set -e\n${script}`, this.folder, {
      HOME: this.folder,
      KUBECONFIG: join(this.folder, 'kubeconfig'),
    })
  }

  async stop(): Promise<void> {
    for (const child of this.#processes) child.kill('SIGKILL')
    await Promise.all(this.#processes.map(({ exited }) => exited))
    this.#scratch.remove()
  }
}
