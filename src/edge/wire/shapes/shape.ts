// Checks a JSON body or frame against its shape, and tells all that is wrong with it by JSON Pointer, with the nearest known name for an
// unknown one. Bodies of records do not come this way: see bodies/.

import { z } from '@hono/zod-openapi'
import { nearestName } from '../problems/nearest-name.ts'
import { type PointedError, Problem } from '../problems/problem.ts'

const decoder = new TextDecoder('utf-8', { fatal: true })

/** The parsed body, or a problem with everything that does not fit the shape. */
export function readShape<Shape extends z.ZodType>(shape: Shape, body: Uint8Array): z.output<Shape> | Problem {
  let value: unknown
  try {
    value = JSON.parse(decoder.decode(body))
  } catch (error) {
    return new Problem(
      'malformed',
      `The body is not valid JSON: ${error instanceof Error ? error.message : String(error)}`,
    )
  }
  return heldAgainst(shape, value)
}

/** The same for a value that was parsed before. */
export function heldAgainst<Shape extends z.ZodType>(shape: Shape, value: unknown): z.output<Shape> | Problem {
  const prototype = prototypeIn(value)
  if (prototype !== null) return Problem.at(prototype, 'unknown field')
  const result = shape.safeParse(value)
  if (result.success) return result.data
  return Problem.ofErrors(result.error.issues.flatMap((issue) => pointed(issue, knownNames(shape))))
}

/** Where a body has a member `__proto__`, which zod passes over in silence and no operation takes. Null: nowhere. */
function prototypeIn(body: unknown): string | null {
  const left: Below[] = typeof body === 'object' && body !== null ? [{ value: body, name: '', in: null }] : []
  for (let next = left.pop(); next !== undefined; next = left.pop()) {
    const value = next.value as Readonly<Record<string, unknown>>
    for (const name of Object.keys(value)) {
      if (name === '__proto__') return `${pointerTo(next)}/__proto__`
      const member = value[name]
      if (typeof member === 'object' && member !== null) left.push({ value: member, name, in: next })
    }
  }
  return null
}

/** An object or array of a body, and the one that it is a member of. */
interface Below {
  readonly value: object
  readonly name: string
  readonly in: Below | null
}

function pointerTo(below: Below): string {
  let pointer = ''
  for (let at = below; at.in !== null; at = at.in) pointer = `/${stepOf(at.name)}${pointer}`
  return pointer
}

function stepOf(name: string): string {
  return name.replaceAll('~', '~0').replaceAll('/', '~1')
}

function pointed(issue: z.core.$ZodIssue, known: readonly string[]): PointedError[] {
  const at = issue.path.map((step) => `/${stepOf(String(step))}`).join('')
  if (issue.code !== 'unrecognized_keys') return [{ pointer: at, message: issue.message }]
  return issue.keys.map((key) => {
    const nearest = issue.path.length === 0 ? nearestName(key, known) : null
    const pointer = `${at}/${stepOf(key)}`
    return { pointer, message: nearest === null ? 'unknown field' : `unknown field: did you mean ${nearest}?` }
  })
}

function knownNames(shape: z.ZodType): readonly string[] {
  return shape instanceof z.ZodObject ? Object.keys(shape.shape) : []
}
