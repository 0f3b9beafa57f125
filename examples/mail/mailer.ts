/** A mail sender on a queue. It retries while the mail server is down, keeps each recipient's mails in order, and loses none. */
import type { Connection, Queue, Worker } from 'tidelog/queue'

export interface Mail {
  readonly to: string
  readonly subject: string
}

/** Hands a mail to the mail server. A job can come twice, so `messageId` is the same for each attempt. */
export type Send = (mail: Mail, options: { readonly messageId: string; readonly signal: AbortSignal }) => Promise<void>

/** The mail server will never accept this recipient. */
export class UnknownRecipient extends Error {}

/** `tidelog` is `connect(url)` in production. An embedded broker has the same method. */
export function openOutbox(tidelog: Pick<Connection, 'queue'>, backoffMs = 1000): Promise<Queue<Mail>> {
  return tidelog.queue<Mail>('mail', {
    group: 'senders',
    attempts: 8,
    backoffMs,
    order: 'key',
    deadLetters: 'dlq.mail',
  })
}

export async function post(outbox: Queue<Mail>, mail: Mail): Promise<void> {
  await outbox.add({ key: mail.to, value: mail })
}

/** A reminder has no key: while it waited, it would block the recipient's other mails. */
export async function remind(outbox: Queue<Mail>, mail: Mail, delayMs: number): Promise<void> {
  await outbox.add({ value: mail }, { delayMs })
}

export function startSender(outbox: Queue<Mail>, send: Send, onError: (error: unknown) => void): Worker {
  return outbox.work(
    async job => {
      try {
        await send(job.value, { messageId: `${job.topic}-${job.partition}-${job.offset}`, signal: job.signal })
      } catch (error) {
        if (!(error instanceof UnknownRecipient)) throw error
        await job.reject()
      }
    },
    { concurrency: 20, onError },
  )
}
