// Installs the Debian package from dist/release on a machine that runs systemd. The tests build on each other.

import { afterAll, beforeAll, expect, test } from 'bun:test'
import { copyFileSync } from 'node:fs'
import { join } from 'node:path'
import { version } from '../../package.json'
import { waitUntil } from '../support/broker-process.ts'
import { readDocExample } from '../support/doc-examples.ts'
import { SystemdMachine } from '../support/systemd-machine.ts'

const PACKAGE = join(
  import.meta.dir,
  `../../dist/release/naru_${version}_${process.arch === 'x64' ? 'amd64' : 'arm64'}.deb`,
)
const RECORDS = 'http://127.0.0.1:7070/v1/topics/orders/records'

const machine = new SystemdMachine()

beforeAll(async () => {
  const template = process.env['NARU_DEBIAN_ROOT']
  if (template === undefined) throw new Error('NARU_DEBIAN_ROOT is not set: run scripts/nightly systemd')
  await machine.boot(template, 'naru-0')
  copyFileSync(PACKAGE, join(machine.root, 'root/naru.deb'))
})
afterAll(() => machine.powerOff())

const show = (property: string, unit = 'naru'): Promise<string> =>
  machine.run(`systemctl show --value -p ${property} ${unit}`)
const configure = (settings: object): Promise<number> =>
  Bun.write(join(machine.root, 'etc/naru/naru.json'), JSON.stringify(settings))

async function expectRecord(): Promise<void> {
  await machine.run('naru ready --wait 1m')
  expect(await machine.run(`curl -fsS '${RECORDS}?from=earliest'`)).toContain('first order')
}

test('the package starts no broker, and the enabled unit serves as the user naru', async () => {
  await machine.run('dpkg -i /root/naru.deb')
  expect(await show('ActiveState')).toBe('inactive')
  await machine.run('systemctl enable --now naru && naru ready --wait 1m')
  await machine.run(`curl -fsS ${RECORDS} -H 'content-type: application/json' -d '{"value":"first order"}'`)
  expect(await machine.run(`ps -o user= -p ${await show('MainPID')}`)).toBe('naru')
  expect(await machine.run("stat -c '%U %a' /var/lib/naru")).toBe('naru 700')
})

test('the broker survives ten restarts in a row, each followed at once by a reload', async () => {
  for (let round = 0; round < 10; round++) {
    await machine.run('systemctl restart naru && systemctl reload naru')
    await expectRecord()
    expect([await show('ActiveState'), await show('NRestarts')]).toEqual(['active', '0'])
  }
})

test('systemd restarts a killed broker', async () => {
  await machine.run('systemctl kill --signal KILL naru')
  await waitUntil(async () => (await show('NRestarts')) === '1')
  await expectRecord()
})

test('installing the package again does not restart the broker', async () => {
  const pid = await show('MainPID')
  await machine.run('dpkg -i /root/naru.deb')
  expect(await show('MainPID')).toBe(pid)
})

test('the broker starts when its listen address appears after several attempts', async () => {
  await configure({ host: '10.0.0.7', access: 'open' })
  await machine.run('systemctl restart --no-block naru')
  await waitUntil(async () => Number(await machine.run('journalctl -u naru | grep -c "cannot listen on 10.0.0.7"')) > 5)
  await machine.run('ip address add 10.0.0.7/32 dev lo && naru ready --server 10.0.0.7:7070 --wait 1m')
  expect(await show('ActiveState')).toBe('active')
})

test('a missing secret file fails the start, which is not retried', async () => {
  await configure({ adminKeyFile: '/etc/naru/missing' })
  expect(await machine.run('systemctl restart naru || echo failed')).toBe('failed')
  expect([await show('ActiveState'), await show('ExecMainStatus')]).toEqual(['failed', '78'])
})

test('the documented commands start four instances that form a cluster, and reload the admin key', async () => {
  await machine.run(readDocExample('systemd-secrets'))
  await configure({ ...JSON.parse(readDocExample('systemd-settings')), seeds: 'naru-0:7070' })
  await machine.run(readDocExample('systemd-instances'))
  const naru = (command: string): Promise<string> => machine.run(`naru ${command} --key-file /etc/naru/admin-key`)
  await waitUntil(async () => {
    const { brokers, voters } = JSON.parse(await naru('cluster status --json'))
    return brokers.length === 4 && voters.length === 3
  })
  await machine.run('systemctl restart naru@2 && naru ready --in-sync --wait 1m --server http://localhost:7071')
  await machine.run("naru key new | install -m 640 -g naru /dev/stdin /etc/naru/admin-key && systemctl reload 'naru@*'")
  await waitUntil(async () => (await machine.run('journalctl | grep -c admin-key-reloaded')) === '4')
  await naru('cluster health --cluster-only --wait 1m')
})

test('purging the package stops the brokers and keeps their data', async () => {
  await machine.run('dpkg --purge naru')
  expect(await machine.run('pgrep -c -u naru || true')).toBe('0')
  expect(await machine.run('ls /var/lib/naru/identity /var/lib/naru-4/identity | wc -l')).toBe('2')
})
