// Runs the commands of the clusters page, with only the ports changed.

import { expect, test } from 'bun:test'
import { binaryPath, scratchFolder } from '../broker-process.ts'
import { example } from '../documented.ts'
import { freePort } from '../free-port.ts'
import { ShellRun } from '../shell.ts'

test('the documented commands form a cluster, add a broker and remove two without losing a record', async () => {
  const [started, changed] = ['cluster', 'cluster-changes'].map((name) => example(name).trimEnd().split('\n'))
  const ports = new Map(['7070', '7071', '7072', '7073'].map((port) => [port, String(freePort())]))
  const first = ports.get('7070')!
  const server = `--server http://localhost:${first}`
  const run = (pasted: string): string => {
    const line = pasted.replace(/ +#.*/, '').replaceAll(/\b707[0-3]\b/g, (port) => ports.get(port)!)
    if (line.startsWith('naru cluster')) return `${line} ${server}`
    if (!line.startsWith('naru serve')) return line
    const port = /--port (\d+)/.exec(line)?.[1] ?? first
    const id = /--node-id (\d)/.exec(line)?.[1] ?? '1'
    const whole = line.includes('--port') ? line : `${line} --port ${port}`
    return `${whole} & P${id}=$!; until curl -fs localhost:${port}/readyz >ready; do sleep 0.1; done`
  }
  const status = run(started.pop()!)
  const until = (isSo: string): string => `until ${status} >status && ${isSo}; do sleep 0.1; done; cat status`
  const changes = changed.map((line) => {
    if (line.startsWith('naru cluster remove-voter 2')) {
      return `${until(`grep -qE '^ *2 +live +(yes|no) +0 +0 ' status`)}; kill $P2; wait $P2\n${run(line)}`
    }
    return line.startsWith('naru cluster remove-voter 3') ? `kill -9 $P3\n${run(line)}` : run(line)
  })
  const folder = scratchFolder('readme-cluster')
  try {
    const script = [
      'ln -s "$NARU" naru; PATH=$PWD:$PATH',
      ...started.map(run),
      until(`[ "$(grep -c ' yes ' status)" = 3 ]`),
      `curl -fs -d kept localhost:${first}/v1/topics/t/records`,
      ...['set -e', ...changes, 'set +e'],
      until(`grep -q '^ok$' status`),
      `curl -fs localhost:${ports.get('7073')!}/v1/topics/t/records`,
      'kill $(jobs -p)\nwait',
    ]
    const { out, err } = await new ShellRun(script.join('\n'), folder.folder, { NARU: binaryPath() }).result
    expect(out.match(/^ *\d +live +yes /gm)?.length ?? err).toBeGreaterThanOrEqual(3)
    expect(out).toContain('removed broker 2 from the cluster')
    expect(out).toContain('removed broker 3 from the cluster')
    expect(out).toContain('"value":"kept"')
  } finally {
    folder.remove()
  }
}, 60_000)
