// Repository rules that the compiler and the linter do not check: source conventions, layers and document links.

import { describe, expect, test } from 'bun:test'
import { readFileSync } from 'node:fs'
import { join, posix } from 'node:path'
import {
  checkGrantChecks,
  checkGroups,
  checkImports,
  checkLayers,
  checkPythonLayers,
  checkTree,
  findCycles,
  findModule,
  readPythonTree,
  readTree,
  withModuleTable,
  checkFrontEnds,
} from '../scripts/checks/layers.ts'

const ROOT = join(import.meta.dir, '..')
const TOP_LEVEL = [
  'LICENSE',
  'README.md',
  'bun.lock',
  'bunfig.toml',
  'docs',
  'openapi',
  'package.json',
  'scripts',
  'src',
  'test',
  'tsconfig.json',
]
const LINE_CHARS_MAX = 140
const LINES_WITHOUT_HEADER_MAX = 30

const tracked = Bun.spawnSync(['git', 'ls-files', '--cached', '--others', '--exclude-standard'], { cwd: ROOT })
  .stdout.toString()
  .split('\n')
  .filter((path) => path !== '' && hasContent(path))
const sources = tracked.filter((path) => /^(src|test|scripts)\/.*\.tsx?$/.test(path))

function hasContent(path: string): boolean {
  return Bun.file(join(ROOT, path)).size > 0
}

function readText(path: string): string {
  return readFileSync(join(ROOT, path), 'utf8')
}

interface Rule {
  name: string
  advice: string
  isViolatedBy: (path: string, text: string) => boolean
}

function stripCommentsAndStrings(text: string): string {
  return text
    .replace(/'(?:[^'\\\n]|\\.)*'/g, "''")
    .replace(/\/\/.*$/gm, '')
    .replace(/\/\*[\s\S]*?\*\//g, '')
}

const PLATFORM_API =
  /\b(Bun|process|console|setTimeout|setInterval|setImmediate|queueMicrotask|performance|crypto|fetch)\b\s*[.(]|\bDate\.now|\bnew Date\b|\bMath\.random/

const RULES: readonly Rule[] = [
  {
    name: 'long line',
    advice: `wrap lines at ${LINE_CHARS_MAX} characters or fewer`,
    isViolatedBy: (path, text) =>
      !path.startsWith('test/') && text.split('\n').some((line) => line.length > LINE_CHARS_MAX),
  },
  {
    name: 'catch-all file name',
    advice: 'name the file after its subject',
    isViolatedBy: (path) => /(^|\/)(utils?|helpers?|types?|common|misc|shared)(\.test)?(\.tsx?|\/)/.test(path),
  },
  {
    name: 'missing header comment',
    advice: 'begin the file with a comment that describes its job',
    isViolatedBy: (path, text) =>
      path.startsWith('src/') &&
      !path.endsWith('/index.ts') &&
      text.split('\n').length > LINES_WITHOUT_HEADER_MAX &&
      !/^\/[/*]/.test(text),
  },
  {
    name: 'leftover reminder comment',
    advice: 'finish the work or open an issue',
    isViolatedBy: (path, text) => path !== 'test/tidy.test.ts' && /\b(TODO|FIXME|XXX|HACK)\b/.test(text),
  },
  {
    name: 'suppressed check',
    advice: 'fix the reported problem',
    // scripts/generators/client.ts writes suppression comments into the generated client.
    isViolatedBy: (path, text) =>
      path !== 'test/tidy.test.ts' &&
      path !== 'scripts/generators/client.ts' &&
      /@ts-(ignore|expect-error|nocheck)|(ox|es)lint-disable/.test(text),
  },
  {
    name: 'platform API in core',
    advice: 'use an interface from src/core/foundation/ports',
    isViolatedBy: (path, text) =>
      path.startsWith('src/core/') && !path.endsWith('.d.ts') && PLATFORM_API.test(stripCommentsAndStrings(text)),
  },
  {
    name: 'focused test',
    advice: 'remove .only',
    isViolatedBy: (path, text) =>
      path.endsWith('.test.ts') && /\b(test|describe|it)\.only\b/.test(stripCommentsAndStrings(text)),
  },
]

describe('source conventions', () => {
  test.each(RULES.map((rule) => [rule.name, rule] as const))(
    'no file violates the rule: %s',
    (_, { advice, isViolatedBy }) => {
      const violations = sources.filter((path) => isViolatedBy(path, readText(path)))
      expect(violations.map((path) => `${path}: ${advice}`)).toEqual([])
    },
  )

  test('each rule detects an example violation', () => {
    const examples: Record<string, [string, string]> = {
      'long line': ['src/a.ts', 'x'.repeat(LINE_CHARS_MAX + 1)],
      'catch-all file name': ['src/core/storage/log/utils.ts', ''],
      'missing header comment': ['src/a.ts', 'let x\n'.repeat(LINES_WITHOUT_HEADER_MAX)],
      'leftover reminder comment': ['src/a.ts', '// TODO more'],
      'suppressed check': ['src/a.ts', '// @ts-ignore'],
      'platform API in core': ['src/core/a.ts', 'const now = Date.now()'],
      'focused test': ['test/a.test.ts', 'test.only(name, run)'],
    }
    for (const { name, isViolatedBy } of RULES) expect(isViolatedBy(...examples[name]), name).toBe(true)
    const platform = RULES.find(({ name }) => name === 'platform API in core')!
    expect(platform.isViolatedBy('src/core/a.ts', "// Date.now()\nconst a = 'Date.now()'")).toBe(false)
  })
})

describe('layers', () => {
  const tree = readTree(join(ROOT, 'src'))

  test('src has no forbidden import and no import cycle', () => {
    expect(tree.has('main.ts')).toBe(true)
    expect(checkTree(tree)).toEqual([])
  })

  test('the modules of the Python client import only lower layers, also for types', () => {
    expect(checkPythonLayers(readPythonTree(join(ROOT, 'src')))).toEqual([])
    const modules = new Map(
      Object.entries({ a: 'if TYPE_CHECKING:\n    from .b import B', b: 'from .a import A', c: '' }),
    )
    expect(checkPythonLayers(modules, [['a'], ['b']])).toEqual([
      'a.py imports b, which is not in a lower layer',
      expect.stringContaining('c.py is not in any layer'),
    ])
  })

  test('the layer check rejects a module that declares a dependency on a module in the same or a higher layer', () => {
    const violation = 'b lists a, which is not in a lower layer'
    expect(checkLayers([{ a: { imports: [] }, b: { imports: ['a'] } }])).toEqual([violation])
    expect(checkLayers([{ b: { imports: ['a'] } }, { a: { imports: [] } }])).toEqual([violation])
    expect(checkLayers([{ a: { imports: [] } }, { b: { imports: ['a'] } }])).toEqual([])
  })

  test.each([
    ['core/storage/a', 'core/cluster/b', ['core/storage/a lists core/cluster/b, which is in a higher group']],
    ['core/a', 'core/foundation/b', ['core/a is not in any group']],
    ['core/cluster/a', 'core/storage/b', []],
    ['core/cluster/a', 'core/cluster/b', []],
  ])('the group check judges an import from %s to %s', (name, other, violations) => {
    expect(checkGroups(new Map([[name, { imports: [other] }]]))).toEqual(violations)
  })

  test.each([
    ['core/storage/log/a.ts', "import type { A } from '../../broker/index.ts'", 'may not import core/broker'],
    [
      'core/services/groups/a.ts',
      "import { a } from '../../cluster/raft/index.ts'",
      'may not import core/cluster/raft',
    ],
    ['core/storage/log/a.ts', "import { a } from '../record/b.ts'", 'through its entry point'],
    ['core/storage/log/a.ts', "export { readFileSync } from 'node:fs'", 'may not use the package node'],
    ['core/storage/log/a.ts', "import { a } from '../../../../test/b.ts'", 'not in any module'],
    ['core/broker/a.ts', "const { Hono } = await import('hono')", 'may not use the package hono'],
    ['edge/wire/a.ts', "import { a } from '../http/index.ts'", 'may not import edge/http'],
    ['edge/server/a.ts', "import 'prom-client'", 'may not use the package prom-client'],
    [
      'edge/frontends/api/records/a.ts',
      "import { a } from '../groups/index.ts'",
      'may not import edge/frontends/api/groups',
    ],
    ['edge/frontends/api/groups/a.ts', "import { a } from '../records/b.ts'", 'through its entry point'],
    [
      'core/services/queues/machine/a.ts',
      "import type { A } from '../../../cluster/metadata/index.ts'",
      'a state machine may import only',
    ],
    ['core/services/queues/machine/a.ts', "import type { A } from '../b.ts'", 'a state machine may import only'],
    ['core/thing/a.ts', '', 'not in any module'],
    ['edge/frontends/api/thing/a.ts', '', 'not in any module'],
  ])('rejects %s containing "%s"', (path, source, reason) => {
    expect(checkImports(path, source)).toEqual([expect.stringContaining(reason)])
  })

  test.each([
    ['core/storage/log/a.ts', "import { a } from './b.ts'"],
    ['core/storage/log/a.ts', "import { a } from '../../foundation/base/index.ts'"],
    ['core/services/queues/machine/in/a.ts', "import { a } from '../b.ts'"],
    ['core/services/queues/machine/a.ts', "import { a } from '../../../foundation/machine/index.ts'"],
    ['edge/node/a.ts', "import { a } from '../config.ts'"],
    ['main.ts', "import { a } from './edge/cli/index.ts'"],
  ])('the import check accepts the file %s if it contains "%s"', (path, source) => {
    expect(checkImports(path, source)).toEqual([])
  })

  /** Builds a tree inside `core/storage/log` in which each file has a type import of one other file. */
  function treeWith(imports: Record<string, string>): Map<string, string> {
    return new Map(
      Object.entries(imports).map(([path, to]) => [`core/storage/log/${path}`, `import type { A } from '${to}'`]),
    )
  }

  test.each<[string, Record<string, string>, string[]]>([
    ['files', { 'a.ts': './b.ts', 'b.ts': './c.ts', 'c.ts': './a.ts', 'd.ts': './a.ts' }, ['a.ts', 'b.ts', 'c.ts']],
    ['files in a subfolder', { 'x/a.ts': './b.ts', 'x/b.ts': './a.ts' }, ['x/a.ts', 'x/b.ts']],
    ['folders', { 'x/a.ts': '../y/a.ts', 'y/a.ts': 'p', 'y/b.ts': '../x/b.ts', 'x/b.ts': 'p' }, ['x/', 'y/']],
    ['a file and a folder', { 'a.ts': './x/a.ts', 'x/a.ts': 'p', 'x/b.ts': '../a.ts' }, ['a.ts', 'x/']],
  ])('finds an import cycle between %s', (_, imports, members) => {
    expect(findCycles(treeWith(imports))).toEqual([members.map((member) => `core/storage/log/${member}`)])
    expect(checkTree(treeWith(imports))).toContainEqual(expect.stringContaining('import cycle between'))
  })

  test('the cycle check allows a subfolder to import one file of its parent folder while another file of the parent imports the subfolder', () => {
    expect(findCycles(treeWith({ 'a.ts': './x/a.ts', 'x/a.ts': '../b.ts', 'b.ts': 'p' }))).toEqual([])
  })

  test('every module folder has an entry point and a README', () => {
    const folders = new Set([...tree.keys()].map((path) => findModule(path)).filter((name) => !tree.has(`${name}.ts`)))
    const expected = [...folders].flatMap((name) => [`src/${name}/index.ts`, `src/${name}/README.md`])
    expect(expected.filter((path) => !tracked.includes(path))).toEqual([])
  })

  test('the module table in src/README.md is up to date', () => {
    const readme = readText('src/README.md')
    expect(readme).toContain('| `core/storage/log` |')
    expect(readme, 'run bun scripts/checks/layers.ts --write').toBe(withModuleTable(readme))
    expect(withModuleTable('<!-- modules -->\n\n<!-- /modules -->')).toContain('| `edge/frontends/api/queues` |')
  })
})

test('the repository root contains exactly the expected entries', () => {
  const entries = new Set(tracked.map((path) => path.split('/')[0]).filter((name) => !name.startsWith('.')))
  expect([...entries].sort()).toEqual(TOP_LEVEL)
})

describe('documents', () => {
  const documents = tracked.filter((path) => path.endsWith('.md'))

  test('no two pages of the manual have the same file name, which is their address on a broker', () => {
    const pages = documents.filter((path) => path.startsWith('docs/') && !path.endsWith('/README.md'))
    const byName = Map.groupBy(pages, (path) => path.split('/').at(-1))
    expect([...byName.values()].filter((paths) => paths.length > 1)).toEqual([])
  })

  test('every file that a document names in backticks exists', () => {
    const missing = documents.flatMap((path) =>
      findFileNames(readText(path))
        .filter((name) => !matchesTrackedFile(name))
        .map((name) => `${path} names ${name}`),
    )
    expect(missing).toEqual([])
    expect(findFileNames('`log.ts`, `a/b.test.ts`, `a.tsx`, `scripts/bench`, `GET /v1/x`')).toEqual([
      'log.ts',
      'a/b.test.ts',
      'a.tsx',
      'scripts/bench',
    ])
    expect(matchesTrackedFile('log/log.ts')).toBe(true)
    expect(matchesTrackedFile('og.ts')).toBe(false)
  })

  test('every package, image and chart is named with the current version', () => {
    const { version } = JSON.parse(readText('package.json'))
    const names = [...documents, ...tracked.filter((path) => path.startsWith('scripts/deploy/'))].flatMap((path) =>
      (readText(path).match(/(naru(-client)?[-_:]|^(appV|v)ersion: )\d+\.\d+\.\d+/gm) ?? []).map(
        (name) => `${path}: ${name}`,
      ),
    )
    expect(names.length).toBeGreaterThan(0)
    expect(names.filter((name) => !name.endsWith(version))).toEqual([])
  })

  test("each version's entry in the changelog is under 5 KB, apart from its upgrade steps", () => {
    for (const entry of readText('.github/CHANGELOG.md').split(/^## /m))
      expect(entry.replace(/^### Upgrade steps\n[^]*?(?=^### |$(?![^]))/m, '').length, entry.slice(0, 5)).toBeLessThan(
        5_000,
      )
  })

  test('every relative link resolves from the folder of its document', () => {
    const broken = documents.flatMap((path) =>
      findBrokenLinks(path, readText(path)).map((link) => `${path} links to ${link}`),
    )
    expect(broken).toEqual([])
  })

  test('the link check reports a relative link with the wrong number of "../" segments', () => {
    const text = '[a](../docs/README.md#x) [b](../docs/) [c](docs/README.md) [d](../../docs/README.md) [e](https://x)'
    expect(findBrokenLinks('src/README.md', text)).toEqual(['docs/README.md', '../../docs/README.md'])
  })

  test('every linked heading exists', () => {
    const headings = (path: string): string[] =>
      [...readText(path).matchAll(/^#+ (.+)$/gm)].map(([, text]) =>
        text
          .toLowerCase()
          .replaceAll(/[^\p{L}\p{N}\s_-]/gu, '')
          .replaceAll(' ', '-'),
      )
    const missing = documents.flatMap((path) =>
      [...readText(path).matchAll(/\]\((?!https?:)([^)#\s]*)#([^)\s]+)\)/g)]
        .map(([, to, heading]) => [to === '' ? path : resolveLink(path, to), heading])
        .filter(([to, heading]) => !headings(to).includes(heading))
        .map((link) => `${path} links to ${link.join('#')}`),
    )
    expect(missing).toEqual([])
  })
})

function stripCodeBlocks(text: string): string {
  return text.replace(/```[\s\S]*?```/g, '')
}

/** Returns the file names and paths that a document mentions in backticks. */
function findFileNames(text: string): string[] {
  const pattern = /`((?:[\w.-]+\/)*[\w-]+(?:\.[\w-]+)*\.(?:tsx?|js|json|yaml|md)|scripts\/[\w-]+)`/g
  return [...stripCodeBlocks(text).matchAll(pattern)].map((match) => match[1])
}

/** Whether `name` is the path of a tracked file, or the last segments of one. */
function matchesTrackedFile(name: string): boolean {
  const path = name.replace(/^(?:\.\.?\/)+/, '')
  return tracked.some((file) => file === path || file.endsWith(`/${path}`))
}

function resolveLink(document: string, link: string): string {
  return posix.join(posix.dirname(document), link).replace(/\/$/, '')
}

/** Returns the relative links that lead to neither a tracked file nor a folder that contains one. */
function findBrokenLinks(document: string, text: string): string[] {
  const links = [...stripCodeBlocks(text).matchAll(/\]\((?!https?:|#|<)([^)#\s]+)(?:#[^)]*)?\)/g)].map(([, to]) => to)
  return links.filter((link) => {
    const target = resolveLink(document, link)
    return !tracked.some((file) => file === target || file.startsWith(`${target}/`))
  })
}

test('every ticket of the manual with tags or keys has a subject, so that it can be revoked', () => {
  const requests = tracked
    .filter((path) => /^docs\/.*\.(md|mjs|py|html)$/.test(path) && hasContent(path))
    .flatMap((path) => readText(path).split('\n'))
    .filter((line) => /create_?[tT]icket\(|\/v1\/tickets\b/.test(line) && /\b(tags|keys)"?[:=,]/.test(line))
  expect(requests.length).toBeGreaterThan(3)
  expect(requests.filter((line) => !line.includes('subject'))).toEqual([])
})

test('no file is 1 MiB or larger', () => {
  for (const path of tracked) expect(Bun.file(join(ROOT, path)).size, path).toBeLessThan(1024 * 1024)
})

test('a front end may import neither another front end nor the unrestricted broker', () => {
  const check = (other: string) => checkFrontEnds(new Map([['edge/frontends/api/queues', { imports: [other] }]])).length
  expect(['edge/frontends/api/records', 'edge/frontends/sqs', 'core/broker'].map(check)).toEqual([0, 1, 1])
})

test('a front end may filter by a grant, but only an operation may refuse for one', () => {
  const source = "who.topicsRefusal('read', []) ?? call.caller.refusal('read', {}) ?? caller.mayOnTopic('read', 't')"
  const paths = ['edge/frontends/sqs/send.ts', 'edge/http/responses.ts', 'edge/operations/index.ts']
  expect(paths.map((path) => checkGrantChecks(path, source).length)).toEqual([2, 2, 0])
})
