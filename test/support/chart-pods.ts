// Renders the Helm chart and acts as the kubelet for its StatefulSet. Each pod is a `Container` with the image's files,
// and with the arguments, environment, user, mounts and probes of the rendered pod template.
//
// The pods share the host's network, so each has its own loopback address, which replaces 0.0.0.0 in `--host`. A hosts
// file replaces the DNS records of the headless service.

import { $, YAML } from 'bun'
import { chmodSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { machine } from 'node:os'
import { join } from 'node:path'
import { binaryPath, createScratchFolder, pollUntilTrue } from './broker-process.ts'
import { Container, giveToContainerUser } from './container.ts'
import { findFreePort } from './free-port.ts'

const DEPLOY = join(import.meta.dir, '../../scripts/deploy')
export const CHART = join(DEPLOY, 'helm/naru')
const NAMESPACE = 'shop'
const WAIT_TIMEOUT_MS = 120_000

type ProbeName = 'startupProbe' | 'livenessProbe' | 'readinessProbe'

interface PodContainer extends Record<ProbeName, { httpGet: { path: string; port: string; scheme: string } }> {
  args: string[]
  env: { name: string; value?: string; valueFrom?: { fieldRef: { fieldPath: string } } }[]
  ports: { name: string; containerPort: number }[]
  volumeMounts: { name: string; mountPath: string; readOnly?: boolean }[]
}

interface StatefulSet {
  kind: string
  metadata: { name: string }
  spec: {
    replicas: number
    serviceName: string
    template: {
      spec: {
        securityContext: { runAsUser: number }
        containers: [PodContainer]
        volumes: { name: string; secret?: { secretName: string; defaultMode: number } }[]
      }
    }
  }
}

/** Returns the manifests of a release named `naru`. Each of `values` is a `--set` argument. */
export function renderChart(...values: string[]): Promise<string> {
  const flags = ['image.repository=registry.example/naru', ...values].flatMap((value) => ['--set', value])
  return $`helm template naru ${CHART} --namespace ${NAMESPACE} ${flags}`.text()
}

export class ChartPods {
  readonly #scratch = createScratchFolder('chart')
  readonly #set: StatefulSet
  readonly #pods = new Map<number, Container>()

  private constructor(set: StatefulSet) {
    this.#set = set
  }

  /** Renders the chart with TLS, and creates its secrets and the image's files. Starts no pod. */
  static async install(...values: string[]): Promise<ChartPods> {
    const manifests = YAML.parse(
      await renderChart(`port=${findFreePort()}`, 'tls.secretName=naru-tls', 'stopNoticeMs=0', ...values),
    ) as StatefulSet[]
    const pods = new ChartPods(manifests.find(({ kind }) => kind === 'StatefulSet')!)
    await Promise.all([pods.#createRoot(), pods.#createSecrets()])
    return pods
  }

  get ordinals(): number[] {
    return Array.from({ length: this.#set.spec.replicas }, (_, ordinal) => ordinal)
  }

  get #template(): StatefulSet['spec']['template']['spec'] {
    return this.#set.spec.template.spec
  }

  get #domain(): string {
    return `${this.#set.spec.serviceName}.${NAMESPACE}.svc`
  }

  #path(...names: string[]): string {
    return join(this.#scratch.folder, ...names)
  }

  #podName(ordinal: number): string {
    return `${this.#set.metadata.name}-${ordinal}`
  }

  async #createRoot(): Promise<void> {
    chmodSync(this.#scratch.folder, 0o755)
    await $`${DEPLOY}/docker/root-filesystem.sh ${binaryPath()} ${machine()} ${this.#path('root')}`
    for (const { mountPath } of this.#template.containers[0].volumeMounts)
      mkdirSync(this.#path('root', mountPath), { recursive: true })
    const records = this.ordinals.map((ordinal) => `${podAddress(ordinal)} ${this.#podName(ordinal)}.${this.#domain}\n`)
    writeFileSync(this.#path('root/etc/hosts'), `127.0.0.1 localhost\n${records.join('')}`)
    await $`chmod -R a+rX ${this.#path('root')}`
  }

  async #createSecrets(): Promise<void> {
    const [keys, tls] = [this.#path('secrets/naru'), this.#path('secrets/naru-tls')]
    for (const folder of [keys, tls]) mkdirSync(folder, { recursive: true })
    writeFileSync(join(keys, 'cluster-secret'), crypto.randomUUID())
    writeFileSync(join(keys, 'admin-key'), await $`${binaryPath()} key new`.text())
    const request = 'req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -days 365'.split(' ')
    const names = `subjectAltName=DNS:*.${this.#domain},DNS:${this.#set.metadata.name}.${NAMESPACE}.svc`
    await $`openssl ${request} -subj /CN=authority -keyout ../ca.key -out ca.crt`.cwd(tls).quiet()
    const signed = ['-CA', 'ca.crt', '-CAkey', '../ca.key', '-addext', names, '-addext', 'basicConstraints=CA:FALSE']
    await $`openssl ${request} ${signed} -subj /CN=naru -keyout tls.key -out tls.crt`.cwd(tls).quiet()
    for (const { secret } of this.#template.volumes) {
      if (secret === undefined) continue
      const folder = this.#path('secrets', secret.secretName)
      for (const key of readdirSync(folder)) chmodSync(join(folder, key), secret.defaultMode)
    }
    await giveToContainerUser(this.#path('secrets'), this.#template.securityContext.runAsUser)
  }

  async #run(ordinal: number, args: readonly string[]): Promise<Container> {
    const {
      containers: [{ env, volumeMounts }],
      volumes,
      securityContext: { runAsUser: uid },
    } = this.#template
    const hostname = this.#podName(ordinal)
    const fields: Record<string, string> = { 'metadata.name': hostname }
    const environment: Record<string, string> = {}
    const expand = (text: string): string =>
      text.replaceAll(/\$\((\w+)\)/g, (reference, name: string) => environment[name] ?? reference)
    for (const { name, value = '', valueFrom } of env)
      environment[name] = valueFrom === undefined ? expand(value) : fields[valueFrom.fieldRef.fieldPath]
    const mounts = volumeMounts.map(({ name, mountPath, readOnly = false }) => {
      const secret = volumes.find((volume) => volume.name === name)?.secret
      const source = secret === undefined ? this.#path(hostname, name) : this.#path('secrets', secret.secretName)
      return { source, target: mountPath, isReadOnly: readOnly }
    })
    for (const { source } of mounts)
      if (mkdirSync(source, { recursive: true }) !== undefined) await giveToContainerUser(this.#path(hostname), uid)
    const command = [
      '/usr/bin/naru',
      ...args.map((arg) => (arg === '--host=0.0.0.0' ? `--host=${podAddress(ordinal)}` : expand(arg))),
    ]
    return new Container({ root: this.#path('root'), command, environment, hostname, uid, mounts })
  }

  async start(ordinal: number): Promise<void> {
    this.#pods.set(ordinal, await this.#run(ordinal, this.#template.containers[0].args))
  }

  /** Starts all pods in parallel and waits until they are ready. */
  async startAll(): Promise<void> {
    for (const ordinal of this.ordinals) await this.start(ordinal)
    for (const ordinal of this.ordinals) await this.waitFor(ordinal, 'readinessProbe')
  }

  pod(ordinal: number): Container {
    return this.#pods.get(ordinal)!
  }

  /** Runs a `naru` command with the pod's environment, like `kubectl exec`. Returns its output, or throws if it fails. */
  async exec(ordinal: number, ...args: string[]): Promise<string> {
    const container = await this.#run(ordinal, args)
    const code = await container.exited
    if (code !== 0) throw new Error(`naru ${args.join(' ')} exited with ${code}:\n${container.output}`)
    return container.output
  }

  /** Sends the probe's request. Like the kubelet, it has no credentials and does not verify the certificate. */
  async probe(ordinal: number, name: ProbeName): Promise<boolean> {
    const [
      {
        ports,
        [name]: { httpGet },
      },
    ] = this.#template.containers
    const { containerPort } = ports.find((port) => port.name === httpGet.port)!
    const url = `${httpGet.scheme.toLowerCase()}://${podAddress(ordinal)}:${containerPort}${httpGet.path}`
    return fetch(url, { tls: { rejectUnauthorized: false } }).then(
      ({ ok }) => ok,
      () => false,
    )
  }

  /** Waits until a probe passes. Throws with the pod's log if the pod exits or the probe keeps failing. */
  async waitFor(ordinal: number, name: ProbeName): Promise<void> {
    const pod = this.pod(ordinal)
    const isSettled = async (): Promise<boolean> => !pod.isRunning || this.probe(ordinal, name)
    const isInTime = await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, isSettled).then(
      () => true,
      () => false,
    )
    if (!isInTime || !pod.isRunning) throw new Error(`the ${name} of pod ${ordinal} did not pass:\n${pod.output}`)
  }

  /** Sends a request with the admin key to a pod. A `body` is sent as JSON. */
  request(ordinal: number, method: string, path: string, body?: unknown): Promise<Response> {
    const [{ containerPort }] = this.#template.containers[0].ports
    const key = readFileSync(this.#path('secrets/naru/admin-key'), 'utf8').trim()
    return fetch(`https://${podAddress(ordinal)}:${containerPort}${path}`, {
      method,
      headers: { authorization: `Bearer ${key}`, 'content-type': 'application/json' },
      body: body === undefined ? null : JSON.stringify(body),
      tls: { rejectUnauthorized: false },
    })
  }

  /** Kills the pod and deletes its volumes. */
  async loseVolume(ordinal: number): Promise<void> {
    await this.pod(ordinal).kill()
    rmSync(this.#path(this.#podName(ordinal)), { recursive: true })
  }

  async uninstall(): Promise<void> {
    await Promise.all([...this.#pods.values()].map((pod) => pod.kill()))
    this.#scratch.remove()
  }
}

function podAddress(ordinal: number): string {
  return `127.0.7.${ordinal + 1}`
}
