// Runs the private CA example of the clusters page, with only the ports changed.

import { expect } from 'bun:test'
import { dirname } from 'node:path'
import { binaryPath, createScratchFolder } from '../../support/broker-process.ts'
import { readDocExample, readDocExampleOutput } from '../../support/doc-examples.ts'
import { findFreePort } from '../../support/free-port.ts'
import { testRequiring } from '../../support/requirements.ts'

testRequiring('openssl')(
  'the documented commands start a healthy cluster of three brokers with a private CA',
  async () => {
    const { folder, remove } = createScratchFolder('docs-private-ca')
    const ports = [findFreePort(), findFreePort(), findFreePort()]
    const example = readDocExample('private-ca').replaceAll(/\b707([0-2])\b/g, (_, digit) =>
      String(ports[Number(digit)]),
    )
    const env = { ...process.env, PATH: `${dirname(binaryPath())}:${process.env['PATH']}` }
    const script = `trap 'kill -9 $(jobs -p); wait' EXIT\n${example}`
    try {
      const shell = Bun.spawn(['bash', '-c', script], { cwd: folder, env, stderr: 'pipe' })
      const [output, log] = await Promise.all([shell.stdout.text(), shell.stderr.text(), shell.exited])
      expect(output, log).toBe(readDocExampleOutput('private-ca'))
    } finally {
      remove()
    }
  },
)
