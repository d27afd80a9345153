// Installs the chart on a real Kubernetes control plane, and follows the procedures of the manual. The tests build on
// each other. No containers run there, so the last test runs the commands of the documented pods on real brokers.

import { YAML } from 'bun'
import { afterAll, beforeAll, expect, test } from 'bun:test'
import { join } from 'node:path'
import { waitUntil } from '../support/broker-process.ts'
import { ChartPods } from '../support/chart-pods.ts'
import { ControlPlane } from '../support/control-plane.ts'
import { readDocExample } from '../support/doc-examples.ts'

const API = '/api/v1/namespaces/default'
const BROKERS = ['naru-0', 'naru-1', 'naru-2']
const UPGRADE = 'helm upgrade naru scripts/deploy/helm/naru --reuse-values'

interface Resource {
  metadata: { name: string; uid: string }
  spec: { containers: [{ image: string }] }
  status: { phase: string }
  message: string
}

const plane = new ControlPlane()
beforeAll(() => plane.start())
afterAll(() => plane.stop())

const list = async (kind: string): Promise<Resource[]> =>
  (await (await plane.request('GET', `${API}/${kind}`)).json()).items
const listUids = async (kind: string): Promise<string[]> => (await list(kind)).map(({ metadata }) => metadata.uid)
const listTags = async (): Promise<string> =>
  (await list('pods')).map(({ spec }) => spec.containers[0].image.split(':')[1]).join()
const waitForTags = (tags: string): Promise<void> => waitUntil(async () => (await listTags()) === tags)
const waitForField = (resource: string, field: string, value: number | string): Promise<string> =>
  plane.run(`kubectl wait ${resource} --for=jsonpath='{${field}}'=${value} --timeout=50s`)
const readRejection = (script: string): Promise<string> => plane.run(script).then(() => 'accepted', String)

/** Reports a pod's status as a kubelet would. The change is backdated, so that `minReadySeconds` has passed. */
async function setStatus(name: string, isReady: boolean, phase = 'Running'): Promise<void> {
  const conditions = [{ type: 'Ready', status: isReady ? 'True' : 'False', lastTransitionTime: '2020-01-01T00:00:00Z' }]
  await waitUntil(
    async () => (await plane.request('PATCH', `${API}/pods/${name}/status`, { status: { phase, conditions } })).ok,
  )
}

/** Follows a rollout to its end, and checks that it replaces one pod at a time. */
async function finishRollout(from: string, to: string): Promise<void> {
  for (const ordinal of [2, 1, 0]) {
    await waitForTags(BROKERS.map((_, i) => (i < ordinal ? from : to)).join())
    await setStatus(BROKERS[ordinal], true)
  }
  await waitForField('statefulset/naru', '.status.readyReplicas', 3)
}

test('the chart starts all pods at once in a namespace that enforces the restricted security standard', async () => {
  const storageClass = {
    metadata: { name: 'disks' },
    provisioner: 'kubernetes.io/no-provisioner',
    allowVolumeExpansion: true,
  }
  await plane.request('POST', '/apis/storage.k8s.io/v1/storageclasses', storageClass)
  for (const name of BROKERS) {
    const csi = { driver: 'disks.example', volumeHandle: name }
    const spec = { storageClassName: 'disks', capacity: { storage: '20Gi' }, accessModes: ['ReadWriteOnce'], csi }
    await plane.request('POST', '/api/v1/persistentvolumes', { metadata: { name }, spec })
  }
  await plane.run(`kubectl label namespace default pod-security.kubernetes.io/enforce=restricted
    helm install naru scripts/deploy/helm/naru --set image.repository=registry.example/naru,image.tag=a,storage.className=disks`)
  await waitForTags('a,a,a')
  for (const name of BROKERS) await setStatus(name, true)
  await waitForField('statefulset/naru', '.status.readyReplicas', 3)
})

test('the disruption budget allows an eviction only while all pods are ready', async () => {
  const evict = async (): Promise<number> => {
    const eviction = { apiVersion: 'policy/v1', kind: 'Eviction', metadata: { name: 'naru-2' } }
    return (await plane.request('POST', `${API}/pods/naru-2/eviction?dryRun=All`, eviction)).status
  }
  await waitForField('pdb/naru', '.status.currentHealthy', 3)
  expect(await evict()).toBe(201)
  await setStatus('naru-0', false)
  await waitForField('pdb/naru', '.status.currentHealthy', 2)
  expect(await evict()).toBe(429)
})

test('an upgrade is rejected while the first pod is not ready, unless the operator allows it', async () => {
  expect(await readRejection(`${UPGRADE} --set image.tag=b`)).toContain(
    'could stop naru-1 while these pods are not ready: naru-0',
  )
  expect(await readRejection(`${UPGRADE} --set image.tag=b,allowUnreadyUpgrade=true --dry-run=server`)).toBe('accepted')
  expect(await listTags()).toBe('a,a,a')
  await setStatus('naru-0', true)
})

test('an upgrade repairs a rollout whose first new pod never became ready', async () => {
  await plane.run(`${UPGRADE} --set image.tag=broken`)
  await waitForTags('a,a,broken')
  await setStatus('naru-2', false)
  await plane.run(`${UPGRADE} --set image.tag=b`)
  await finishRollout('a', 'b')
})

test('with rolloutPolicy, a rollout waits for a pod that is not ready and then finishes', async () => {
  await plane.run(`${UPGRADE} --set rolloutPolicy=true`)
  await setStatus('naru-0', false)
  const deletion =
    'kubectl delete pod naru-2 --dry-run=server --as=system:serviceaccount:kube-system:statefulset-controller'
  await waitUntil(async () => (await readRejection(deletion)).includes('the rollout waits'))
  await plane.run(`${UPGRADE} --set image.tag=c,allowUnreadyUpgrade=true`)
  await waitUntil(async () => (await list('events')).some(({ message }) => message.includes('the rollout waits')))
  expect(await listTags()).toBe('b,b,b')
  await setStatus('naru-0', true)
  await finishRollout('b', 'c')
  await plane.run(`${UPGRADE} --set allowUnreadyUpgrade=false`)
})

test('the documented commands grow the volumes without replacing a pod', async () => {
  const pods = await listUids('pods')
  await waitUntil(async () => (await list('persistentvolumeclaims')).every(({ status }) => status.phase === 'Bound'))
  expect(await readRejection(`${UPGRADE} --set storage.size=50Gi`)).toContain('updates to statefulset spec')
  await plane.run(readDocExample('kubernetes-grow'))
  await waitForField('statefulset/naru', '.status.updatedReplicas', 3)
  expect(await listUids('pods')).toEqual(pods)
  expect(await plane.run("kubectl get pvc -o jsonpath='{..spec.resources.requests.storage}'")).toBe('50Gi 50Gi 50Gi')
})

test('the documented quorum recovery keeps only the volume of the survivor', async () => {
  const before = await listUids('persistentvolumeclaims')
  await setStatus('naru-1', false)
  await Bun.write(join(plane.folder, 'recovery.yaml'), readDocExample('kubernetes-recovery-pod'))
  const runRecoveryPod = async (): Promise<void> => {
    await waitUntil(async () => (await list('pods')).some(({ metadata }) => metadata.name === 'naru-recovery'))
    expect(await list('pods')).toHaveLength(1)
    await setStatus('naru-recovery', false, 'Succeeded')
  }
  await Promise.all([plane.run(readDocExample('kubernetes-recovery')), runRecoveryPod()])
  await waitForTags('c,c,c')
  expect((await listUids('persistentvolumeclaims')).map((uid) => before.includes(uid))).toEqual([true, false, false])
})

test('the documented CronJob creates a pod, and uninstalling the chart keeps the volume claims', async () => {
  await plane.run('helm uninstall naru')
  await waitForTags('')
  expect(await list('persistentvolumeclaims')).toHaveLength(3)
  await Bun.write(join(plane.folder, 'backup.yaml'), readDocExample('kubernetes-backup'))
  await plane.run('kubectl apply -f backup.yaml && kubectl create job now --from=cronjob/naru-backup')
  await waitUntil(async () => (await list('pods')).length === 1)
})

test('the commands of the documented pods back up the brokers of the chart and recover them from one volume', async () => {
  const [cronJob, recovery] = ['kubernetes-backup', 'kubernetes-recovery-pod'].map((name) =>
    YAML.parse(readDocExample(name)),
  )
  const pods = await ChartPods.install()
  try {
    await pods.startAll()
    expect((await pods.request(0, 'POST', '/v1/topics/orders/records', { value: 'first order' })).ok).toBe(true)
    // These brokers have no service and no S3 storage, so the backup goes to a folder.
    const backup = cronJob.spec.jobTemplate.spec.template.spec.containers[0].args
      .filter((arg: string) => !/^--(server|s3-)/.test(arg))
      .map((arg: string) => arg.replace(/^s3:.*/, '/tmp/backup'))
    expect(await pods.exec(0, ...backup)).toContain('Backed up 1 topic with 1 record')
    await pods.pod(0).stop()
    for (const ordinal of [1, 2]) await pods.loseVolume(ordinal)
    await pods.exec(0, ...recovery.spec.containers[0].args)
    await pods.startAll()
    expect(await (await pods.request(2, 'GET', '/v1/topics/orders/records?from=earliest')).text()).toContain(
      'first order',
    )
  } finally {
    await pods.uninstall()
  }
})
