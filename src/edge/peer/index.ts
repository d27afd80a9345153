export { PeerAddressBook, ADDRESS_BOOK_FILES } from './address-book.ts'
export { ClusterSecrets } from './trust/cluster-secret.ts'
export { type PeerDialDeps, exchangePeerIdentities, generateNonce, PEER_PATH } from './dial.ts'
export { isLoopback, isTlsOrLoopback, type PeerIdentity } from './trust/hello.ts'
export { ClusterFormationListener } from './formation-listener.ts'
export {
  type PeerAcceptor,
  type PeerSocketData,
  createPeerSocketHandler,
  type PeerUpgradeServer,
  upgradePeerRequest,
} from './upgrade-handler.ts'
export { ForwardedRequestChannel } from './requests/request-channel.ts'
export { PeerTransport, type PeerTransportOptions } from './peer-transport.ts'
export {
  isFatalRejection,
  isAdmissionDecisionPending,
  needsConfigChange,
  needsBrokerReplacement,
  PeerCloseCode,
} from './close-reason.ts'
export { SeedWait } from './seed-wait.ts'
