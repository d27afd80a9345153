export { AppendPipe, type AppendPipeContext } from './append-pipe.ts'
export { AppendWindows } from './append-windows.ts'
export { Locator } from './locator.ts'
export * as messageChecks from './message-checks.ts'
export type { Shape } from './message-checks.ts'
export type {
  AnswerItem,
  AppendItem,
  AskItem,
  AskKeyItem,
  CommandItem,
  CommandReply,
  Ends,
  HeldKeyPart,
  HoldKeyItem,
  OpenItem,
  TrimItem,
} from './message.ts'
export { PlacePeers, type PlaceServer } from './place-peers.ts'
export { type KeyAsk, ThereKeys } from './there-keys.ts'
export { ThereRead } from './there-read.ts'
export { ThereReads } from './there-reads.ts'
export { ThereTrims } from './there-trims.ts'
