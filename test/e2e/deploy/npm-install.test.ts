// Tests installation from npm tarballs on a machine without Bun. test/nightly/install.test.ts covers git URLs and Bun.

import { expect, test } from 'bun:test'
import { readdirSync } from 'node:fs'
import { join } from 'node:path'
import manifest from '../../../package.json'
import { ensureClientBuilt } from '../../client/built-client.ts'
import { NPM_INSTALL, NpmProject } from '../../support/npm-project.ts'
import { testRequiring } from '../../support/requirements.ts'
import { expectWorkingBroker } from '../../support/smoke-test.ts'

const ROOT = join(import.meta.dir, '../../..')
const CLIENT_PROGRAM = `import { Producer } from 'naru-client'
const producer = new Producer({ brokers: process.argv[1] })
console.log('offset ' + (await producer.send('greetings', { value: 'again' })).offset)
await producer.close()`

testRequiring('npm')(
  'after npm install of both tarballs, npx naru serve runs a broker and the client produces to it',
  async () => {
    await ensureClientBuilt()
    const project = new NpmProject()
    try {
      const tarballs = await Promise.all([project.pack(ROOT), project.pack(join(ROOT, 'dist/client'))])
      await project.run(...NPM_INSTALL, ...tarballs)
      for (const name of ['naru', 'naru-client']) {
        const files = readdirSync(join(project.folder, 'node_modules', name), { recursive: true, encoding: 'utf8' })
        expect(files.filter((path) => /^test\/|^(?!node_modules).*\.test\./.test(path))).toEqual([])
      }
      await project.withBroker(['npx', '--no', '--', 'naru'], async (url, kafkaPort) => {
        await expectWorkingBroker(url, kafkaPort)
        const { stdout } = await project.run('node', '--input-type=module', '-e', CLIENT_PROGRAM, url)
        expect(stdout).toBe('offset 1\n')
      })
      // An empty stderr shows that the second run reused the executable.
      expect(await project.run('node_modules/.bin/naru', '--version')).toEqual({
        stdout: `${manifest.version}\n`,
        stderr: '',
      })
    } finally {
      project.remove()
    }
  },
  480_000,
)

test('the package installs the pinned Bun version', () => {
  const versions = new Set(Object.values(manifest.optionalDependencies).map((version) => `bun@${version}`))
  expect([...versions]).toEqual([manifest.packageManager])
})

test('the package defines no script that would make npm install development dependencies when installing from a git URL', () => {
  const triggers = ['build', 'install', 'postinstall', 'preinstall', 'prepack', 'prepare']
  expect(Object.keys(manifest.scripts).filter((name) => triggers.includes(name))).toEqual([])
})
