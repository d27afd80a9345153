// Tests the guards that tell a broker's folder from any other, and that change only the broker's own files in it.

import { afterAll, expect, test } from 'bun:test'
import * as fs from 'node:fs'
import { dirname, join } from 'node:path'
import { inspectDataFolder } from '../../../src/edge/host/data-entries.ts'
import { restrictFolderPermissions } from '../../../src/edge/host/file-permissions.ts'
import { createFolderForOwner, restoreFolderOwner } from '../../../src/edge/host/folder-owner.ts'
import { createScratchFolder } from '../../support/broker-process.ts'
import { testRequiring } from '../../support/requirements.ts'

const scratch = createScratchFolder('folder-guards')
afterAll(scratch.remove)

type Files = Record<string, string>

const OTHER_UID = 65_534
const GOLDEN = join(import.meta.dir, '../../compat/golden')
const SEGMENT = 'topics/t/0/00000000000000000000.log'
const IDENTITY = '{"format":1,"clusterId":"c"}'
const FIRST_FILES = { lock: '', journal: 'naru.jnl' }

function createFolder(files: Files = {}): string {
  const folder = fs.mkdtempSync(join(scratch.folder, 'case-'))
  for (const [name, contents] of Object.entries(files)) {
    fs.mkdirSync(dirname(join(folder, name)), { recursive: true })
    fs.writeFileSync(join(folder, name), contents)
  }
  return folder
}

const FOLDERS: Record<string, Files[]> = {
  unused: [
    {},
    { 'lost+found/1': 'x' },
    { lock: '' },
    { lock: '', journal: '\0\0' },
    { ...FIRST_FILES, 'identity.new': '' },
  ],
  broker: [
    { identity: IDENTITY, 'notes.txt': 'x' },
    { identity: 'corrupt', 'identity.copy': IDENTITY, journal: 'corrupt' },
    { ...FIRST_FILES, [SEGMENT]: '' },
    { ...FIRST_FILES, 'metadata/vote': '' },
    { journal: 'naru.jnl', [SEGMENT]: '' },
    { lock: '', [SEGMENT]: '' },
  ],
  foreign: [
    { journal: '' },
    { lock: '', journal: 'Dear diary' },
    { lock: '4711', journal: '' },
    { ...FIRST_FILES, 'notes.txt': 'x' },
    { ...FIRST_FILES, identity: 'Ann' },
    { ...FIRST_FILES, 'topics/t/0/news.txt': 'x' },
    ...[SEGMENT, 'metadata/vote'].flatMap((name): Files[] => [
      { [name]: 'x' },
      { [name]: 'x', journal: 'Dear diary' },
      { [name]: 'x', journal: 'Dear diary', lock: '' },
      { [name]: 'x', lock: '4711' },
    ]),
  ],
}

test.each(Object.entries(FOLDERS).flatMap(([kind, list]) => list.map((files) => [files, kind] as const)))(
  'a folder with %j is %s',
  (files, kind) => expect<string>(inspectDataFolder(createFolder(files)).kind).toBe(kind),
)

test.each(fs.readdirSync(GOLDEN).filter((name) => name.endsWith('-one-killed.tar.gz')))(
  'the folder of %s belongs to a broker, even without its identity files',
  async (name) => {
    const parent = createFolder()
    await Bun.$`tar -xzf ${join(GOLDEN, name)} -C ${parent}`
    const folder = join(parent, 'data-1')
    expect(inspectDataFolder(folder).kind).toBe('broker')
    for (const file of ['identity', 'identity.copy']) fs.rmSync(join(folder, file))
    expect(inspectDataFolder(folder).kind).toBe('broker')
    fs.rmSync(parent, { recursive: true })
  },
)

test("only the broker's entries become private", () => {
  const names = ['journal', 'peers.new', SEGMENT, 'start.sh', 'scripts/journal']
  const folder = createFolder(Object.fromEntries(names.map((name) => [name, ''])))
  for (const name of [...names, 'topics']) fs.chmodSync(join(folder, name), 0o755)
  restrictFolderPermissions(folder, () => {})
  expect(names.map((name) => fs.statSync(join(folder, name)).mode & 0o777)).toEqual([0o600, 0o600, 0o600, 0o755, 0o755])
})

testRequiring('root')("root gives the folder's owner only the broker's files, and none that a link refers to", () => {
  const outside = createFolder({ linked: '', shared: '' })
  const folder = createFolder({ journal: '', [SEGMENT]: '', 'start.sh': '', peers: '' })
  fs.symlinkSync(outside, join(folder, 'topics/link'))
  fs.linkSync(join(outside, 'shared'), join(folder, 'starts'))
  fs.chownSync(folder, OTHER_UID, OTHER_UID)
  fs.chownSync(join(folder, 'peers'), 1, 1)
  restoreFolderOwner(folder)
  const ownersOf = (...names: string[]) => names.map((name) => fs.statSync(join(folder, name)).uid)
  expect(ownersOf('journal', 'topics', SEGMENT)).toEqual([OTHER_UID, OTHER_UID, OTHER_UID])
  expect(ownersOf('start.sh', 'starts', 'topics/link', 'topics/link/linked', 'peers')).toEqual([0, 0, 0, 0, 1])
})

testRequiring('root')("root's new folders belong to their parent's owner, and an existing one keeps its own", () => {
  const folder = createFolder({ 'existing/file': '' })
  fs.chownSync(folder, OTHER_UID, OTHER_UID)
  for (const name of ['a/b', 'existing']) createFolderForOwner(join(folder, name))
  expect(['a', 'a/b', 'existing'].map((name) => fs.statSync(join(folder, name)).uid)).toEqual([OTHER_UID, OTHER_UID, 0])
})
