/**
 * The bytes that a peer sent, or that would be sent to it, violate Kafka's protocol. The error closes that one
 * connection and affects nothing else. The codecs throw no other error, whatever the input.
 */
export class ProtocolError extends Error {
  override readonly name = 'ProtocolError'
}

/** A request for an API or a version that is not served. A client repeats it until its configuration is changed. */
export class UnsupportedRequest extends ProtocolError {}
