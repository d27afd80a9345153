// Extracts the exports of a built client package and converts their TypeScript types to schemas.

import { join } from 'node:path'
import ts from 'typescript'
import type { Schema, Signature, Surface } from './surface.ts'

type ClientSurface = Pick<Surface, 'clientValues' | 'clientTypes' | 'clientSchemas'>

const { SymbolFlags, TypeFlags } = ts
const PRIMITIVES: readonly [ts.TypeFlags, string][] = [
  [TypeFlags.StringLike, 'string'],
  [TypeFlags.NumberLike, 'number'],
  [TypeFlags.BooleanLike, 'boolean'],
  [TypeFlags.BigIntLike, 'bigint'],
  [TypeFlags.Null, 'null'],
  [TypeFlags.Undefined, 'undefined'],
  [TypeFlags.Never, 'never'],
]

export async function extractClient(folder: string): Promise<ClientSurface> {
  const manifest = (await Bun.file(join(folder, 'package.json')).json()) as {
    exports: { '.': { types: string | { default: string }; default: string } }
  }
  const entry = manifest.exports['.']
  const types = join(folder, typeof entry.types === 'string' ? entry.types : entry.types.default)
  const values: object = await import(join(folder, entry.default))
  const program = ts.createProgram([types], {
    strict: true,
    target: ts.ScriptTarget.ESNext,
    module: ts.ModuleKind.NodeNext,
    types: [],
  })
  const checker = program.getTypeChecker()
  const converter = new TypeConverter(program)
  const surface: ClientSurface = { clientValues: {}, clientTypes: {}, clientSchemas: converter.schemas }
  const module = checker.getSymbolAtLocation(program.getSourceFile(types)!)!
  for (const exported of checker.getExportsOfModule(module)) {
    const { name } = exported
    const symbol = (exported.flags & SymbolFlags.Alias) === 0 ? exported : checker.getAliasedSymbol(exported)
    if (name in values) surface.clientValues[name] = converter.convert(checker.getTypeOfSymbol(symbol))
    if ((symbol.flags & SymbolFlags.Type) !== 0) {
      surface.clientTypes[name] = converter.convert(checker.getDeclaredTypeOfSymbol(symbol))
    }
  }
  return surface
}

class TypeConverter {
  readonly schemas: Record<string, Schema> = {}
  readonly #names = new Map<ts.Type, string>()
  readonly #program: ts.Program
  readonly #checker: ts.TypeChecker

  constructor(program: ts.Program) {
    this.#program = program
    this.#checker = program.getTypeChecker()
  }

  convert(type: ts.Type): Schema {
    if (type.isUnion()) return this.#convertUnion(type.types)
    if (type.isStringLiteral() || type.isNumberLiteral()) return { type: typeof type.value, enum: [type.value] }
    if ((type.flags & TypeFlags.BooleanLiteral) !== 0) {
      return { type: 'boolean', enum: [this.#checker.typeToString(type) === 'true'] }
    }
    const primitive = PRIMITIVES.find(([flags]) => (type.flags & flags) !== 0)
    if (primitive !== undefined) return { type: primitive[1] }
    if ((type.flags & (TypeFlags.Object | TypeFlags.Intersection)) === 0) return {}
    const symbol = type.getSymbol()
    if (symbol === undefined || symbol.name.startsWith('__') || !this.#isBuiltIn(symbol))
      return this.#convertObject(type)
    // A built-in type such as `Promise<T>` or `Uint8Array` is compared by its name and its first type argument.
    const [argument] = (type as ts.TypeReference).typeArguments ?? []
    const name = symbol.name.replace(/^Readonly/, '')
    return argument === undefined || name === 'Uint8Array'
      ? { type: name }
      : { type: name, items: this.convert(argument) }
  }

  /** Merges the literals of one primitive type into one `enum`. */
  #convertUnion(members: readonly ts.Type[]): Schema {
    const anyOf: Schema[] = []
    for (const schema of members.map((member) => this.convert(member))) {
      const literals = anyOf.find((one) => one.enum !== undefined && one.type === schema.type)
      if (literals?.enum !== undefined && schema.enum !== undefined) literals.enum.push(...schema.enum)
      else anyOf.push(schema)
    }
    return anyOf.length === 1 ? anyOf[0] : { anyOf }
  }

  #convertObject(type: ts.Type): Schema {
    const known = this.#names.get(type)
    if (known !== undefined) return { $ref: known }
    const name = `${(type.aliasSymbol ?? type.getSymbol())?.name ?? 'object'}#${this.#names.size}`
    this.#names.set(type, name)
    const members = type.getProperties().filter((member) => this.#isPublic(member))
    // TypeScript appends an unstable id to the name of a well-known symbol: `__@asyncIterator@17`.
    const nameOf = (member: ts.Symbol): string => member.name.replace(/^__(@\w+)@\d+$/, '$1')
    const schema: Schema = {
      type: 'object',
      properties: Object.fromEntries(
        members.map((one) => [nameOf(one), this.convert(this.#checker.getTypeOfSymbol(one))]),
      ),
      required: members.filter(({ flags }) => (flags & SymbolFlags.Optional) === 0).map(nameOf),
    }
    const indexed = type.getStringIndexType()
    if (indexed !== undefined) schema.additionalProperties = this.convert(indexed)
    const signatures = [...type.getCallSignatures(), ...type.getConstructSignatures()]
    if (signatures.length > 0) schema.signatures = signatures.map((signature) => this.#convertSignature(signature))
    this.schemas[name] = schema
    return { $ref: name }
  }

  #convertSignature(signature: ts.Signature): Signature {
    const parameters = signature.getParameters().map((parameter) => ({
      required: !this.#checker.isOptionalParameter(parameter.valueDeclaration as ts.ParameterDeclaration),
      schema: this.convert(this.#checker.getTypeOfSymbol(parameter)),
    }))
    return { parameters, returns: this.convert(signature.getReturnType()) }
  }

  #isBuiltIn({ declarations = [] }: ts.Symbol): boolean {
    return declarations.some((one) => this.#program.isSourceFileDefaultLibrary(one.getSourceFile()))
  }

  #isPublic(member: ts.Symbol): boolean {
    if (member.name.startsWith('#') || member.name === 'prototype' || this.#isBuiltIn(member)) return false
    const { valueDeclaration } = member
    return (
      valueDeclaration === undefined || (ts.getCombinedModifierFlags(valueDeclaration) & ts.ModifierFlags.Private) === 0
    )
  }
}
