import { describe, expect, test } from 'bun:test'
import { schema } from '../../../../src/core/foundation/base/index.ts'

const { isCount, listOf, nonEmptyListOf, nullable, objectWith, optional, strictObject } = schema

describe('schema', () => {
  test('objectWith ignores an unknown field and strictObject rejects it', () => {
    const value = { count: 1, added: true }
    expect(objectWith({ count: isCount })(value)).toBe(true)
    expect(strictObject({ count: isCount })(value)).toBe(false)
    expect(strictObject({ count: isCount })({ count: 1 })).toBe(true)
    expect(strictObject({ count: isCount })({ count: 1, constructor: 1 })).toBe(false)
  })

  test('optional accepts an absent field but not null, and nullable accepts null but not an absent field', () => {
    const values = [{}, { count: null }, { count: 0 }, { count: -1 }, []]
    expect(values.map(objectWith({ count: optional(isCount) }))).toEqual([true, false, true, false, false])
    expect(values.map(objectWith({ count: nullable(isCount) }))).toEqual([false, true, true, false, false])
  })

  test('list validators check the length and every element', () => {
    const values = [[], [1, 2], [1, 2, 3], [1, 0.5], '1']
    expect(values.map(listOf(isCount, 2))).toEqual([true, true, false, false, false])
    expect(values.map(nonEmptyListOf(isCount))).toEqual([false, true, true, false, false])
  })

  test('findInvalidFieldByKind names the invalid field, or `kind` if the kind is missing or unknown', () => {
    const values = [{ kind: 'seek', offset: 1 }, { kind: 'seek' }, { kind: 'toString' }, {}]
    const found = values.map((value) => schema.findInvalidFieldByKind(value, { seek: { offset: isCount } }))
    expect(found).toEqual([null, 'offset of seek', 'kind', 'kind'])
  })

  test('parseJson returns undefined for invalid JSON and for invalid UTF-8', () => {
    expect(schema.parseJson(new TextEncoder().encode('null'))).toBeNull()
    expect(schema.parseJson(new TextEncoder().encode('{'))).toBeUndefined()
    expect(schema.parseJson(Uint8Array.of(0x22, 0xff, 0x22))).toBeUndefined()
  })
})
