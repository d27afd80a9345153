// Runs every command that writes to a path among files that are not Naru's, and compares the names, contents, modes and
// owners before and after. A command that gains a path must join one of the two tables.

import type { Command } from 'commander'
import { afterAll, beforeAll, expect, test } from 'bun:test'
import * as fs from 'node:fs'
import { dirname, join } from 'node:path'
import { buildProgram } from '../../../src/edge/cli/program.ts'
import { BrokerProcess, createScratchFolder, runCli } from '../../support/broker-process.ts'
import { testRequiring } from '../../support/requirements.ts'

const OTHER_UID = 65_534
const scratch = createScratchFolder('strangers')
const manifest = join(scratch.folder, 'manifest.json')
const usedFolder = join(scratch.folder, 'used')
let broker: BrokerProcess

beforeAll(async () => {
  const stopped = await BrokerProcess.start({ data: usedFolder })
  await stopped.setUp('POST', '/v1/topics/t/records', { value: 1 })
  await stopped.stop()
  broker = await BrokerProcess.start({ data: join(scratch.folder, 'data') })
  await broker.setUp('POST', '/v1/topics/t/records', { value: 1 })
  fs.writeFileSync(manifest, JSON.stringify({ topics: { t: { webhooks: { hook: {} } } } }))
})

afterAll(async () => {
  await broker.kill()
  scratch.remove()
})

async function run(args: string[], environment = {}) {
  return runCli(args, { environment: { NARU_SERVER: broker.url, ...environment } })
}

/** Starts a broker and stops it again. Resolves to its exit code. */
async function serve(data: string, flags: string[] = []) {
  const started = BrokerProcess.spawn({ data, flags })
  const isReady = await Promise.race([
    started.exited.then(() => false),
    started.ready().then(
      () => true,
      () => false,
    ),
  ])
  return { code: await (isReady ? started.stop() : started.exited), err: started.output }
}

/** Each command that writes, with its exit codes in a stranger's folder and in an empty one. */
const WRITERS: Record<string, [(folder: string) => Promise<{ code: number | null; err: string }>, number[], number[]]> =
  {
    serve: [serve, [78], [0]],
    rejoin: [(folder) => run(['rejoin', '--as-new', '--data', folder]), [1], [0]],
    'cluster recover-quorum': [
      (folder) => run(['cluster', 'recover-quorum', '--data', folder, '--accept-data-loss']),
      [1],
      [1],
    ],
    // A slow disk makes the checks fail.
    doctor: [(folder) => run(['doctor', '--data', folder]), [0, 1, 3], [0, 1, 3]],
    'backup create': [(folder) => run(['backup', 'create', folder]), [0], [0]],
    'profile add': [
      (folder) => run(['profile', 'add', 'p', '--server', broker.url], { XDG_CONFIG_HOME: folder }),
      [0],
      [0],
    ],
    'debug bundle': [
      (folder) => run(['debug', 'bundle', '--output', join(folder, 'missing', 'b.tar.gz')]),
      [1, 2],
      [1, 2],
    ],
    apply: [
      async (folder) => {
        await fetch(`${broker.url}/v1/topics/t/webhooks/hook`, { method: 'DELETE' })
        return run(['apply', manifest, '--secrets-dir', folder])
      },
      [0],
      [0],
    ],
  }
const READERS = [
  'backup list',
  'backup read',
  'backup restore',
  'backup verify',
  ...['produce', 'e2e', 'queue', 'consume'].map((kind) => `bench ${kind}`),
  'dump',
  'produce',
  'topic erase',
  'webhook put',
]
const CREDENTIAL_OPTIONS = ['--key-file', '--ca', '--client-cert', '--client-key']

/** Other programs use the same names as Naru. */
const STRANGERS = [
  'index.html',
  'site/run.sh',
  'journal',
  'lock',
  'peers',
  'identity',
  'topics/news.txt',
  'topics/news/0/00000000000000000000.log',
  'metadata/vote',
  '.doctor',
  '.unfinished/draft',
  'batches/1',
]

function createFolder(names: readonly string[] = []): string {
  const folder = join(fs.mkdtempSync(join(scratch.folder, 'case-')), 'folder')
  fs.mkdirSync(folder)
  addFiles(folder, names)
  return folder
}

function addFiles(folder: string, names: readonly string[]): void {
  for (const name of names) {
    fs.mkdirSync(dirname(join(folder, name)), { recursive: true, mode: 0o755 })
    fs.writeFileSync(join(folder, name), `the contents of ${name}`, { mode: 0o755 })
    fs.utimesSync(join(folder, name), 0, 0)
  }
}

function copyUsedFolder(): string {
  const folder = createFolder()
  fs.cpSync(usedFolder, folder, { recursive: true })
  return folder
}

function describeTree(folder: string): Record<string, { mode: number; uid: number; contents: string }> {
  const entries = ['.', ...(fs.readdirSync(folder, { recursive: true }) as string[])].map((name) => {
    const path = join(folder, name)
    const stats = fs.lstatSync(path)
    const contents = stats.isFile()
      ? String(Bun.hash(fs.readFileSync(path)))
      : stats.isSymbolicLink()
        ? fs.readlinkSync(path)
        : ''
    return [name, { mode: stats.mode, uid: stats.uid, contents }]
  })
  return Object.fromEntries(entries)
}

function giveAway(folder: string): void {
  for (const name of Object.keys(describeTree(folder))) fs.lchownSync(join(folder, name), OTHER_UID, OTHER_UID)
}

test('the tables list every command that takes a path', async () => {
  const find = (command: Command, path: string[]): string[] => {
    const options = command.options.filter(({ long }) => !CREDENTIAL_OPTIONS.includes(long!)).map(({ flags }) => flags)
    const inputs = [...options, ...command.registeredArguments.map((argument) => `<${argument.name()}>`)]
    const takesPath = inputs.some((input) => /<(files?|folder|directory|path|location)>/.test(input))
    return [
      ...(takesPath ? [path.join(' ')] : []),
      ...command.commands.flatMap((one) => find(one, [...path, one.name()])),
    ]
  }
  const found = find(await buildProgram(''), [])
  expect(found.filter((name) => !(name in WRITERS) && !READERS.includes(name))).toEqual([])
  expect(found).toContain('rejoin')
})

for (const [name, [command, strangerCodes, emptyCodes]] of Object.entries(WRITERS)) {
  test(`${name} changes nothing of a stranger's, and creates nothing if it refuses the folder`, async () => {
    const folder = createFolder(STRANGERS)
    const before = describeTree(dirname(folder))
    const { code, err } = await command(folder)
    expect(strangerCodes, err).toContain(code!)
    const after = describeTree(dirname(folder))
    if (code !== 0) expect(after).toEqual(before)
    expect(after).toMatchObject(before)
  })

  test(`${name} keeps a link to an empty volume, and its own files are private`, async () => {
    const volume = createFolder(['lost+found/1'])
    const link = join(createFolder(), 'link')
    fs.symlinkSync(volume, link)
    const [before, lostBefore] = [describeTree(dirname(link)), describeTree(join(volume, 'lost+found'))]
    const { code, err } = await command(link)
    expect(emptyCodes, err).toContain(code!)
    expect([fs.readdirSync(dirname(link)), fs.readlinkSync(link)]).toEqual([['link'], before['link'].contents])
    if (name !== 'rejoin') expect(describeTree(join(volume, 'lost+found'))).toEqual(lostBefore)
    const own = Object.entries(describeTree(volume)).filter(([path]) => !/^(\.$|lost\+found)/.test(path))
    expect(own.filter(([, { mode }]) => (mode & 0o077) !== 0)).toEqual([])
  })

  testRequiring('root')(`${name}, run as root, leaves another user's folder usable`, async () => {
    const isForBroker = ['rejoin', 'cluster recover-quorum'].includes(name)
    const folder = isForBroker ? copyUsedFolder() : createFolder(STRANGERS)
    giveAway(dirname(folder))
    await command(folder)
    const rootOwned = Object.entries(describeTree(dirname(folder))).filter(([, { uid }]) => uid !== OTHER_UID)
    // A secret stays with the user who asked for it. The owner of the folder can still replace it.
    expect(rootOwned.map(([path]) => path)).toEqual(name === 'apply' ? ['folder/t/hook.url'] : [])
  })
}

test.each([['journal'], ['peers'], ['lock'], ['identity'], ['topics/a']])(
  "serve refuses a folder that has only a stranger's %s",
  async (name) => {
    const folder = createFolder([name])
    const before = describeTree(folder)
    expect([(await serve(folder)).code, describeTree(folder)]).toEqual([78, before])
  },
)

test('serve starts in a folder that a broker has left before it wrote its identity', async () => {
  const folder = createFolder(['lock.holder'])
  for (const name of ['lock', 'journal']) fs.copyFileSync(join(usedFolder, name), join(folder, name))
  expect((await serve(folder)).code).toBe(0)
})

test("serve keeps the modes of an operator's files in its own folder", async () => {
  const folder = copyUsedFolder()
  addFiles(folder, ['scripts/start.sh'])
  const before = describeTree(join(folder, 'scripts'))
  expect([(await serve(folder)).code, describeTree(join(folder, 'scripts'))]).toEqual([0, before])
})

test("rejoin refuses the parent of a broker's folder, and moves that folder even without its identity files", async () => {
  const folder = copyUsedFolder()
  for (const name of ['identity', 'identity.copy', 'metadata']) fs.rmSync(join(folder, name), { recursive: true })
  const before = describeTree(dirname(folder))
  expect((await run(['rejoin', '--as-new', '--data', dirname(folder)])).code).toBe(1)
  expect(describeTree(dirname(folder))).toEqual(before)
  expect((await run(['rejoin', '--as-new', '--data', folder])).code).toBe(0)
  expect([fs.readdirSync(folder), fs.existsSync(`${folder}.aside-1/topics`)]).toEqual([[], true])
})

test('profile add writes through a linked profiles.json', async () => {
  const [home, dotfiles] = [createFolder(['naru/notes']), createFolder()]
  fs.symlinkSync(join(dotfiles, 'naru.json'), join(home, 'naru/profiles.json'))
  for (let round = 0; round < 2; round++) expect((await WRITERS['profile add'][0](home)).code).toBe(0)
  expect(fs.lstatSync(join(home, 'naru/profiles.json')).isSymbolicLink()).toBe(true)
  expect(await Bun.file(join(dotfiles, 'naru.json')).json()).toHaveProperty('profiles.p')
})
