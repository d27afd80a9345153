// The structure of an example in the OpenAPI document.

export interface OperationExample {
  /** Path, query and header parameters by name. */
  readonly parameters?: Readonly<Record<string, string | number | boolean>>
  readonly body?: unknown
  readonly status: number
  /** The response body. For a stream, one event or line. */
  readonly response?: unknown
}

/** Examples by operation id. */
export type Examples = Readonly<Record<string, OperationExample>>

/** Placeholder for a body that is not text. */
export const BINARY_BODY_PLACEHOLDER = '<binary record batches>'
