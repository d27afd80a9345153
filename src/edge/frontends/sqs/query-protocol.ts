// Converts between the Query protocol and the structures of the JSON protocol. A request is a form with names such as
// `Attribute.1.Name`, and a response is an XML document.

import { schema } from '../../../core/foundation/base/index.ts'
import { shorten, SqsError } from './errors.ts'

/** A form field whose name has further segments. A map keeps the client's names away from object prototypes. */
type FormTree = Map<string, FormTree | string>

/** A batch of ten messages with ten attributes each has about 400 fields. */
const FIELDS_MAX = 2_000
const NAME_SEGMENTS_MAX = 8
const NAMESPACE = 'http://queue.amazonaws.com/doc/2012-11-05/'
const XML_DECLARATION = '<?xml version="1.0" encoding="UTF-8"?>'
/** The lists and maps of a request. The form uses the singular of their names, although some clients send the plural. */
const LIST_NAME =
  /^(AttributeName|MessageAttributeName|MessageSystemAttributeName|TagKey|StringListValue|BinaryListValue)s?$/
const MAP_NAME = /^(Attribute|MessageAttribute|MessageSystemAttribute|[Tt]ag)s?$/
/** The element that holds each item of a list in a response. */
const ELEMENT_OF_LIST: Readonly<Record<string, string>> = {
  QueueUrls: 'QueueUrl',
  queueUrls: 'QueueUrl',
  Messages: 'Message',
  Failed: 'BatchResultErrorEntry',
}
/** The element that holds each entry of a map in a response, and the element of its key. */
const ELEMENTS_OF_MAP: Readonly<Record<string, readonly [string, string]>> = {
  Attributes: ['Attribute', 'Name'],
  MessageAttributes: ['MessageAttribute', 'Name'],
  Tags: ['Tag', 'Key'],
}
const XML_ESCAPES: Readonly<Record<string, string>> = {
  '&': '&amp;',
  '<': '&lt;',
  '>': '&gt;',
  '"': '&quot;',
  '\r': '&#xD;',
}
const XML_UNSAFE = /[&<>"]|[^\t\n -\uFFFD]/g

export function decodeQueryRequest(form: string): Record<string, unknown> {
  const fields = form.split('&', FIELDS_MAX + 1)
  if (fields.length > FIELDS_MAX)
    throw new SqsError('MalformedInput', `A request can have at most ${FIELDS_MAX} parameters.`)
  const root: FormTree = new Map()
  for (const field of fields) {
    if (field === '') continue
    const equals = field.includes('=') ? field.indexOf('=') : field.length
    insert(root, decodeComponent(field.slice(0, equals)), decodeComponent(field.slice(equals + 1)))
  }
  return toStructure(root)
}

function decodeComponent(text: string): string {
  try {
    return decodeURIComponent(text.replaceAll('+', ' '))
  } catch {
    throw new SqsError('MalformedInput', 'The form is not percent-encoded UTF-8.')
  }
}

function insert(root: FormTree, name: string, value: string): void {
  const segments = name.split('.', NAME_SEGMENTS_MAX + 1)
  if (segments.length > NAME_SEGMENTS_MAX) throw malformed(name)
  const last = segments.pop()!
  let tree = root
  for (const segment of segments) {
    const child = tree.get(segment) ?? new Map()
    if (typeof child === 'string') throw malformed(name)
    tree.set(segment, child)
    tree = child
  }
  if (tree.has(last)) throw malformed(name)
  tree.set(last, value)
}

function toStructure(tree: FormTree): Record<string, unknown> {
  return Object.fromEntries(
    Array.from(tree, ([name, child]): [string, unknown] => {
      if (name.endsWith('BatchRequestEntry')) return ['Entries', itemsOf(name, child).map(toValue)]
      const [, list] = LIST_NAME.exec(name) ?? []
      if (list !== undefined) return [`${list}s`, itemsOf(name, child).map(toValue)]
      const [, map] = MAP_NAME.exec(name) ?? []
      if (map === undefined) return [name, toValue(child)]
      return [`${map}s`, Object.fromEntries(itemsOf(name, child).map((item) => toEntry(name, item)))]
    }),
  )
}

function toValue(child: FormTree | string): unknown {
  return typeof child === 'string' ? child : toStructure(child)
}

function toEntry(name: string, item: FormTree | string): [string, unknown] {
  const key = typeof item === 'string' ? undefined : (item.get('Name') ?? item.get('Key'))
  if (typeof item === 'string' || typeof key !== 'string') throw malformed(name)
  return [key, toValue(item.get('Value') ?? '')]
}

/** Returns the numbered items in order. A single item needs no number. */
function itemsOf(name: string, child: FormTree | string): (FormTree | string)[] {
  if (typeof child === 'string') return child === '' ? [] : [child]
  const numbered = [...child].filter(([index]) => /^\d{1,9}$/.test(index))
  if (numbered.length === 0) return [child]
  if (numbered.length < child.size) throw malformed(name)
  return numbered.sort(([a], [b]) => Number(a) - Number(b)).map(([, item]) => item)
}

function malformed(name: string): SqsError {
  return new SqsError('MalformedInput', `The parameter ${shorten(name)} is repeated or has an invalid structure.`)
}

export function encodeQueryResponse(action: string, result: object | null, requestId: string): string {
  const body = result === null ? '' : element(`${action}Result`, result, action)
  const metadata = element('ResponseMetadata', { RequestId: requestId }, action)
  return `${XML_DECLARATION}<${action}Response xmlns="${NAMESPACE}">${body}${metadata}</${action}Response>`
}

export function encodeQueryError({ fault, code, message }: SqsError, requestId: string): string {
  const body = element('Error', { Type: fault, Code: code, Message: message }, '') + element('RequestId', requestId, '')
  return `${XML_DECLARATION}<ErrorResponse xmlns="${NAMESPACE}">${body}</ErrorResponse>`
}

/** Element names come only from the broker. The keys of maps, which clients choose, are written as text. */
function element(name: string, value: unknown, action: string): string {
  if (value === undefined) return ''
  if (Array.isArray(value))
    return value.map((item) => element(ELEMENT_OF_LIST[name] ?? `${action}ResultEntry`, item, action)).join('')
  if (!schema.isObject(value)) return `<${name}>${escapeXml(String(value as string | number | boolean))}</${name}>`
  const entries = Object.entries(value)
  if (!(name in ELEMENTS_OF_MAP))
    return `<${name}>${entries.map(([field, child]) => element(field, child, action)).join('')}</${name}>`
  const [entry, key] = ELEMENTS_OF_MAP[name]
  return entries
    .map(([text, child]) => (child === undefined ? '' : element(entry, { [key]: text, Value: child }, action)))
    .join('')
}

/** Replaces the characters that XML cannot represent with U+FFFD. */
function escapeXml(text: string): string {
  return text.toWellFormed().replace(XML_UNSAFE, (char) => XML_ESCAPES[char] ?? '\uFFFD')
}
