// Creates mutants with the instrumenter of StrykerJS, which puts each one behind a switch and counts how often it is
// reached. Stryker's own runner is not used, because on Bun it runs every test for every mutant, and it counts a timeout
// as a catch.

import { existsSync, mkdirSync, mkdtempSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Targets } from './targets.ts'

const PACKAGE = '@stryker-mutator/instrumenter'
const VERSION = '10.3.0'
const TOOLS = join(import.meta.dir, '../../../.tools')

/** These mutations mostly change messages, or break the code so badly that any test fails. */
const EXCLUDED_MUTATIONS = [
  'ArrayDeclaration',
  'ArrowFunction',
  'BlockStatement',
  'ObjectLiteral',
  'OptionalChaining',
  'Regex',
  'StringLiteral',
]

export interface Mutant {
  readonly id: string
  readonly file: string
  readonly line: number
  readonly original: string
  readonly replacement: string
}

interface SyntaxNode {
  readonly type: string
  readonly expression?: SyntaxNode
  readonly callee?: SyntaxNode
  readonly left?: SyntaxNode
  readonly operator?: string
  readonly name?: string
}

/** Stryker counts lines and columns from 0. */
type Location = Record<'start' | 'end', { line: number; column: number }>

interface InstrumentResult {
  readonly files: { name: string; content: string }[]
  readonly mutants: { id: string; fileName: string; location: Location; replacement: string; status?: 'Ignored' }[]
}

/** Removes a statement such as `await checkOwnership()`. Stryker removes only the calls that are not awaited. */
const AWAIT_REMOVER = {
  name: 'AwaitStatement',
  *mutate({ node }: { node: SyntaxNode }): Iterable<SyntaxNode> {
    if (node.type === 'ExpressionStatement' && node.expression?.type === 'AwaitExpression')
      yield { type: 'EmptyStatement' }
  },
}

/** Rewrites the target files in `folder`, and returns their mutants. */
export async function instrument(folder: string, targets: Targets): Promise<Mutant[]> {
  const entry = Bun.resolveSync(PACKAGE, install())
  const { Instrumenter } = await import(entry)
  // Stryker has no option for further mutators, so this depends on the layout of the pinned version.
  const { allMutators } = await import(join(entry, '../mutators/mutate.js'))
  if (!allMutators.includes(AWAIT_REMOVER)) allMutators.push(AWAIT_REMOVER)
  const silentLogger = { debug() {}, info() {}, warn() {}, isDebugEnabled: () => false }
  const sources = [...targets].map(([name, ranges]) => ({
    name,
    content: readFileSync(join(folder, name), 'utf8'),
    mutate: ranges.map(([first, last]): Location => ({
      start: { line: first - 1, column: 0 },
      end: { line: last - 1, column: Infinity },
    })),
  }))
  const options = {
    plugins: null,
    excludedMutations: EXCLUDED_MUTATIONS,
    ignorers: [{ shouldIgnore: findReasonToIgnore }],
  }
  const { files, mutants }: InstrumentResult = await new Instrumenter(silentLogger).instrument(sources, options)
  for (const { name, content } of files) writeFileSync(join(folder, name), content)
  const lines = new Map(sources.map(({ name, content }) => [name, content.split('\n')]))
  return mutants
    .filter(({ status }) => status !== 'Ignored')
    .map(({ id, fileName: file, location, replacement }) => {
      return { id, file, line: location.start.line + 1, original: textAt(lines.get(file)!, location), replacement }
    })
}

function findReasonToIgnore({ node }: { node: SyntaxNode }): string | undefined {
  if ((node.expression ?? node).callee?.name === 'assert') return 'correct code never fails an assertion'
  return isInjectedBugCheck(node) ? 'the executable does not contain this code' : undefined
}

function isInjectedBugCheck({ name, operator, left }: SyntaxNode): boolean {
  return name === 'NARU_INJECT_BUGS' || (operator === '&&' && isInjectedBugCheck(left!))
}

function textAt(lines: readonly string[], { start, end }: Location): string {
  return [...lines.slice(start.line, end.line), lines[end.line].slice(0, end.column)].join('\n').slice(start.column)
}

/** Installs the instrumenter if it is missing, and returns its folder. Several processes may do so at once. */
function install(): string {
  const folder = join(TOOLS, `stryker-${VERSION}`)
  if (existsSync(folder)) return folder
  console.error(`installing ${PACKAGE} ${VERSION}`)
  if (!existsSync(TOOLS)) mkdirSync(TOOLS, { recursive: true })
  const partial = mkdtempSync(`${folder}.partial-`)
  try {
    writeFileSync(join(partial, 'package.json'), JSON.stringify({ dependencies: { [PACKAGE]: VERSION } }))
    const { success, stderr } = Bun.spawnSync([process.execPath, 'install', '--ignore-scripts'], { cwd: partial })
    if (!success) throw new Error(`could not install ${PACKAGE}: ${stderr.toString()}`)
    renameSync(partial, folder)
  } catch (error) {
    rmSync(partial, { recursive: true, force: true })
    if (!existsSync(folder)) throw error
  }
  return folder
}
