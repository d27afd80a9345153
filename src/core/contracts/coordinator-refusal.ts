// What a coordinator of any kind may answer instead of doing what it was asked.

/** Why a coordinator did not do what it was asked. But for the last, nothing was changed. */
export type CoordinatorRefusal =
  /** It reads its log, or the disk took back what it had appended: ask again. */
  | { kind: 'coordinator-loading' }
  /** Another broker coordinates; null while the cluster has not decided which. */
  | NotCoordinator
  /** Its machine cannot apply a stored record, and stays out of service until an operator has looked at it. */
  | { kind: 'coordinator-offline'; topic: string; partition: number; why: string }
  | { kind: 'closing' }
  | { kind: 'no-space' }
  /** The machine failed to decide this one command; its state is as it was. */
  | { kind: 'undecidable'; why: string }
  | { kind: 'unknown-outcome' }

/** Another broker coordinates; `leader` is null while no broker is known to. */
export interface NotCoordinator {
  readonly kind: 'not-coordinator'
  readonly leader: { readonly nodeId: number; readonly address: string } | null
}
