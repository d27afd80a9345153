// Describes why bytes are not a valid batch, with a category and a human-readable detail.

export interface BatchValidationError {
  /**
   * The category of the error:
   * - `cut`: the batch extends past the available bytes.
   * - `magic`: the data is not a batch.
   * - `stamp`, `body`: the checksum of the leader header or of the body does not match.
   * - `version`: a newer version wrote the batch. This is never corruption.
   * - `structure`: the batch is inconsistent or exceeds a limit.
   */
  readonly kind: 'cut' | 'magic' | 'version' | 'stamp' | 'body' | 'structure'
  readonly detail: string
}

export const batchStructureError = (detail: string): BatchValidationError => ({ kind: 'structure', detail })
export const batchVersionError = (detail: string): BatchValidationError => ({ kind: 'version', detail })
