// Validates, selects and hashes the attributes of a message.

import { createHash } from 'node:crypto'
import { shorten, SqsError } from './errors.ts'
import { Parameters } from './parameters.ts'

interface AttributeValue {
  readonly DataType: string
  readonly StringValue?: string
  /** Base64. */
  readonly BinaryValue?: string
}

/** Attributes by name, sorted by name. */
export type MessageAttributes = readonly (readonly [string, AttributeValue])[]

const ATTRIBUTES_MAX = 10
const NAME = /^(?!aws\.|amazon\.|\.|.*\.\.|.*\.$).{1,256}$/i
/** SQS also accepts accented Latin letters, although its documentation and its error message omit them. */
const FORBIDDEN_NAME_CHAR = /[^\w.À-ÖØ-öø-ſ-]/
const DATA_TYPE = /^(String|Number|Binary)(?:\.[^]{1,249})?$/
const NUMBER = /^[+-]?(?:\d{1,200}(?:\.\d{0,200})?|\.\d{1,200})(?:e[+-]?\d{1,3})?$/i
const FORBIDDEN_CHAR = /[^\t\n\r -\uFFFD]/

/** Whether the text has only the characters that SQS allows, which are those of XML. */
export function isSqsText(text: string): boolean {
  return !FORBIDDEN_CHAR.test(text) && text.isWellFormed()
}

export function parseMessageAttributes(given: readonly (readonly [string, unknown])[]): MessageAttributes {
  if (given.length > ATTRIBUTES_MAX) {
    const message = `Number of message attributes [${given.length}] exceeds the allowed maximum [${ATTRIBUTES_MAX}].`
    throw new SqsError('InvalidParameterValue', message)
  }
  return given.map(([name, value]) => [name, parseValue(name, value)] as const).sort(([a], [b]) => (a < b ? -1 : 1))
}

function parseValue(name: string, given: unknown): AttributeValue {
  const invalid = (reason: string): SqsError =>
    new SqsError('InvalidParameterValue', `The message attribute '${shorten(name)}' ${reason}.`)
  if (FORBIDDEN_NAME_CHAR.test(name)) {
    const allowed = 'A-Z, a-z, 0-9, underscore (_), hyphen (-), and period (.) characters'
    throw new SqsError(
      'InvalidParameterValue',
      `The message attribute name '${shorten(name)}' is invalid. Attribute name can contain ${allowed}.`,
    )
  }
  if (name.length > 256 || !NAME.test(name))
    throw invalid(
      'has an invalid name. Use up to 256 letters, digits, hyphens, underscores and single inner periods, ' +
        'without the prefix AWS. or Amazon',
    )
  const value = new Parameters(given, 'A message attribute')
  if (value.list('StringListValues').length + value.list('BinaryListValues').length > 0)
    throw new SqsError('UnsupportedOperation', 'Message attribute list values are not supported.')
  const DataType = value.string('DataType') ?? ''
  const [, type] = DATA_TYPE.exec(DataType) ?? []
  if (type === undefined || !isSqsText(DataType))
    throw invalid(
      'has an invalid message attribute type, the set of supported type prefixes is Binary, Number, and String',
    )
  const text = value.string(type === 'Binary' ? 'BinaryValue' : 'StringValue') ?? ''
  if (text === '') throw invalid(`must contain a non-empty value of type '${type}'`)
  if (type === 'Binary') {
    const BinaryValue = Buffer.from(text, 'base64').toString('base64')
    if (BinaryValue !== text) throw invalid('must have a value in Base64')
    return { DataType, BinaryValue }
  }
  if (!isSqsText(text)) throw invalid('contains invalid characters')
  if (type === 'Number' && !NUMBER.test(text)) throw invalid('must have a number as its value')
  return { DataType, StringValue: text }
}

/** Returns the size with which the attributes count toward the size of a message. */
export function measureAttributes(attributes: MessageAttributes): number {
  let bytes = 0
  for (const [name, { DataType, StringValue = '', BinaryValue = '' }] of attributes)
    bytes +=
      Buffer.byteLength(name) +
      Buffer.byteLength(DataType) +
      Buffer.byteLength(StringValue) +
      Buffer.byteLength(BinaryValue, 'base64')
  return bytes
}

/** Returns the attributes that match one of the patterns: a name, a prefix followed by `.*`, `*` or `All`. */
export function selectAttributes(attributes: MessageAttributes, patterns: readonly string[]): MessageAttributes {
  if (patterns.includes('All') || patterns.includes('*')) return attributes
  return attributes.filter(([name]) =>
    patterns.some((pattern) => (pattern.endsWith('.*') ? name.startsWith(pattern.slice(0, -2)) : name === pattern)),
  )
}

/** Returns the MD5 digest that SDKs verify, or undefined if there are no attributes. */
export function digestAttributes(attributes: MessageAttributes): string | undefined {
  if (attributes.length === 0) return undefined
  const digest = createHash('md5')
  const length = Buffer.alloc(4)
  const addField = (bytes: Buffer): void => {
    length.writeUInt32BE(bytes.length)
    digest.update(length).update(bytes)
  }
  for (const [name, { DataType, StringValue, BinaryValue }] of attributes) {
    addField(Buffer.from(name))
    addField(Buffer.from(DataType))
    digest.update(Uint8Array.of(StringValue === undefined ? 2 : 1))
    addField(StringValue === undefined ? Buffer.from(BinaryValue!, 'base64') : Buffer.from(StringValue))
  }
  return digest.digest('hex')
}
