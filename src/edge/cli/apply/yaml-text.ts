// Reads and writes the text of a manifest. JSON is a subset of YAML, so one parser finds the lines of both.

import { isUtf8 } from 'node:buffer'
import { isMap, isNode, isPair, isScalar, LineCounter, parseDocument, type ScalarTag, stringify, visit } from 'yaml'
import { parseJsonFile, transcodeToUtf8ByBom } from '../../wire/index.ts'
import { isRawJson, preserveNumber } from '../exact-json.ts'

const JSON_NUMBER = /^-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[eE][+-]?\d+)?$/
const EMPTY_LAST_DOCUMENT = /\n---(?:[ \t]+(?:#.*)?)?(?:\n[ \t]*(?:#.*)?)*$/
const ALIASES_MAX = 10_000
/** Causes of syntax errors that the parser's messages do not name. */
const PASTE_MISTAKES = [
  [/^```/m, 'remove this Markdown code fence'],
  [/(?<=^ *|:)\u00a0/m, 'replace this no-break space with a normal space'],
] as const
const RAW_NUMBER_TAG: ScalarTag = {
  tag: '!number',
  default: true,
  identify: isRawJson,
  resolve: preserveNumber,
  stringify: ({ value }) => JSON.stringify(value),
}

export interface ParsedText {
  readonly value: unknown
  /** Returns the line of the field at `path`, or of its closest ancestor in the text. */
  lineOf(path: readonly string[]): number
}

/** Parses a file. Throws a `SyntaxError` that names the line without quoting it, because it may contain a secret. */
export function parseManifestText(content: Uint8Array, isJson: boolean): ParsedText {
  // YAML would read a comment in a JSON file as part of a name.
  if (isJson) parseJsonFile(content)
  const bytes = transcodeToUtf8ByBom(content)
  if (!isUtf8(bytes) || bytes.includes(0)) throw new SyntaxError('the text is not valid UTF-8. Save the file as UTF-8.')
  const text = new TextDecoder().decode(bytes).replaceAll(/\r\n?/g, '\n').replace(EMPTY_LAST_DOCUMENT, '\n')
  const lineCounter = new LineCounter()
  const document = parseDocument(text, { lineCounter, merge: true, stringKeys: true, prettyErrors: false })
  const fail = (offset: number, message: string): never => {
    const { line, col } = lineCounter.linePos(offset)
    throw new SyntaxError(`line ${line}, column ${col}: ${message}`)
  }
  for (const [pattern, message] of PASTE_MISTAKES) {
    if (document.errors.length > 0 && pattern.test(text)) fail(text.search(pattern), message)
  }
  for (const { pos, code, message } of [...document.errors, ...document.warnings])
    fail(pos[0], code === 'MULTIPLE_DOCS' ? 'the file must contain one YAML document' : message.split(': ')[0])
  visit(document, {
    Scalar(_, node, ancestors) {
      if (typeof node.value !== 'number') return
      const source = node.source!
      if (!JSON_NUMBER.test(source))
        fail(node.range![0], 'write this number in plain decimal, or quote it if it is text')
      const fields = ancestors.filter(isPair).map(({ key }) => String(key))
      const mayBeInRecord = fields.at(0)?.startsWith('x-') || (fields[4] === 'record' && fields[5] === 'value')
      if (mayBeInRecord) node.value = preserveNumber(source)
    },
  })
  return {
    value: document.toJS({ maxAliasCount: ALIASES_MAX }),
    lineOf(path) {
      let node: unknown = document.contents
      let offset = 0
      for (const name of path) {
        const pair = isMap(node) ? node.items.find(({ key }) => isScalar(key) && key.value === name) : undefined
        if (!isNode(pair?.key)) break
        offset = pair.key.range![0]
        node = pair.value
      }
      return lineCounter.linePos(offset).line
    },
  }
}

/** Formats a value as YAML. Words such as `on` are quoted, because older parsers read them as booleans. */
export function formatYaml(value: unknown): string {
  return stringify(value, {
    customTags: [RAW_NUMBER_TAG],
    compat: 'yaml-1.1',
    aliasDuplicateObjects: false,
    lineWidth: 0,
  })
}
