// Reads the examples of the README and of docs/, so that tests can run them exactly as they are published.

import { Glob } from 'bun'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'

const ROOT = join(import.meta.dir, '../..')

/** The text of each page, by its path in the repository. */
export const DOCUMENTATION_PAGES: ReadonlyMap<string, string> = new Map(
  ['README.md', ...new Glob('docs/**/*.md').scanSync(ROOT)].map((page) => [
    page,
    readFileSync(join(ROOT, page), 'utf8'),
  ]),
)

function findMarkedSection(name: string): RegExpExecArray {
  const marked = new RegExp(`<!-- ${name} -->\\n([^]*?)\\n<!-- /${name} -->(?:\\n\\n\`\`\`text\\n([^]*?)\`\`\`)?`)
  const found = [...DOCUMENTATION_PAGES.values()].map((text) => marked.exec(text)).filter((match) => match !== null)
  if (found.length !== 1) throw new Error(`expected one page with the marker ${name}, found ${found.length}`)
  return found[0]
}

/** Returns the text between `<!-- name -->` and `<!-- /name -->`. */
export function readMarkedDocSection(name: string): string {
  return findMarkedSection(name)[1]
}

/** Returns the contents of the code block between the markers, or of the example file that is linked there. */
export function readDocExample(name: string): string {
  const [, file] = /^\[.+\]\(\.\.\/(examples\/.+)\)$/.exec(readMarkedDocSection(name)) ?? []
  if (file !== undefined) return readFileSync(join(ROOT, 'docs', file), 'utf8')
  const [, code] = /^```\w*\n([\s\S]*?)```$/.exec(readMarkedDocSection(name).trim()) ?? []
  if (code === undefined) throw new Error(`the marker ${name} does not enclose a single code block`)
  return code
}

/** Returns the contents of the text block that follows the example. */
export function readDocExampleOutput(name: string): string {
  const output = findMarkedSection(name)[2]
  if (output === undefined) throw new Error(`the example ${name} is not followed by its output`)
  return output
}
