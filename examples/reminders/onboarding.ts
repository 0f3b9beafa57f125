/** Reminds users who have not confirmed their address after three days, and mails the team a digest every night. */
import type { Connection } from 'tidelog/queue'

export const day = 86_400_000

/** Stands for your database: whether each address is confirmed. */
export type Users = Map<string, { isConfirmed: boolean }>
export type Send = (to: string, text: string) => Promise<void>

/** `tidelog` is `connect(url)` in production. An embedded broker has the same method. */
export async function startOnboarding(
  tidelog: Pick<Connection, 'queue'>,
  users: Users,
  send: Send,
  onError: (error: unknown) => void,
) {
  const reminders = await tidelog.queue<string>('reminders', { backoffMs: 600_000, onError })
  reminders.work(async ({ value: address }) => {
    if (users.get(address)?.isConfirmed === false) await send(address, 'Please confirm your address')
  })

  const digests = await tidelog.queue<string>('digests', { onError })
  await digests.schedule('nightly', { cron: '30 2 * * *', timeZone: 'Europe/Berlin' }, { value: 'team@example.org' })
  digests.work(job => send(job.value, `${new Date(job.timestampMs).toISOString().slice(0, 10)}: ${users.size} users`))

  const signUp = async (address: string) => {
    users.set(address, { isConfirmed: false })
    await reminders.add({ id: address, value: address }, { delayMs: 3 * day })
  }
  return { signUp, queues: [reminders, digests] }
}
