/**
 * Shows the login page instead of the console while the node requires authentication. The URL is kept, so the user
 * arrives at the intended screen after logging in.
 */
import { type ComponentChildren, Fragment } from 'preact'
import { useEffect, useState } from 'preact/hooks'
import type { SessionInfo } from '../../server/http/access/types.ts'
import { loginsRequired } from '../core/api.ts'
import { dateTime } from '../core/format.ts'
import { useAction, useLoad } from '../core/load.ts'
import { useObservable } from '../core/observable.ts'
import { Button } from '../ui/button.tsx'
import { Input, Segmented, TextArea } from '../ui/form.tsx'
import { Icon, Logo } from '../ui/icon.tsx'
import { useTitle } from '../ui/page.tsx'
import { Notice, ProblemNotice } from '../ui/state.tsx'
import { Text } from '../ui/text.tsx'
import {
  hasExpired,
  isLogoutInDoubt,
  loadSession,
  logInByPassword,
  logInByToken,
  logOut,
  providerProblem,
  sessionInfo,
} from './login.ts'
import { goToProvider } from './single-sign-on.ts'

const checkMs = 30_000

export function Gate({ children }: { readonly children: ComponentChildren }) {
  const { problem, reload } = useLoad('session', loadSession, { everyMs: checkMs })
  useEffect(() => loginsRequired.subscribe(reload), [])
  const info = useObservable(sessionInfo)
  useEffect(() => {
    if (info?.expiresAtMs == null) return
    // Check the session when it expires. If the browser's clock is ahead of the node's, keep checking until the node
    // agrees.
    const timer = setTimeout(reload, Math.min(Math.max(info.expiresAtMs - Date.now(), 2_000), checkMs))
    return () => clearTimeout(timer)
  }, [info])
  if (info === null) {
    if (problem === null) return null
    return (
      <Entrance title="The console is not available">
        <ProblemNotice problem={problem} onRetry={reload} />
      </Entrance>
    )
  }
  if (info.authentication === 'required') return <Login methods={info.methods} />
  return <Fragment key={info.user}>{children}</Fragment>
}

function Entrance({ title, children }: { readonly title: string; readonly children: ComponentChildren }) {
  useTitle(title)
  return (
    <main class="entrance">
      <Logo />
      <div class="card entrance-card stack">
        <div>
          <h1>{title}</h1>
          <div class="muted mono">{location.host}</div>
        </div>
        {children}
      </div>
      <Waves />
    </main>
  )
}

/** The login page's decoration: the logo's segmented waves, across the foot of the page. */
function Waves() {
  const wave = (y: number) => `M-100 ${y}q100-44 200 0${'t200 0'.repeat(12)}`
  return (
    <svg class="entrance-waves" viewBox="0 0 2400 170" preserveAspectRatio="xMidYMax slice" aria-hidden="true">
      <path d={wave(40)} stroke-dasharray="260 26 120 26 380 26" />
      <path d={wave(84)} stroke-dasharray="90 26 340 26 190 26" />
      <path d={wave(128)} stroke-dasharray="180 26 70 26 300 26" />
    </svg>
  )
}

function Login({ methods: all }: Pick<SessionInfo, 'methods'>) {
  const methods = all.filter(method => method !== 'sso')
  const hasProvider = all.includes('sso')
  const [chosen, setChosen] = useState<'password' | 'token'>('password')
  const [user, setUser] = useState('')
  const [password, setPassword] = useState('')
  const [token, setToken] = useState('')
  const { run, isBusy, problem } = useAction()
  const isAgain = useObservable(hasExpired)
  const isInDoubt = useObservable(isLogoutInDoubt)
  const ssoProblem = useObservable(providerProblem)
  const method = methods.includes(chosen) ? chosen : methods[0]
  useEffect(() => document.querySelector<HTMLElement>('.entrance .input')?.focus(), [])
  if (all.length === 0) {
    return (
      <Entrance title="Log in">
        <Notice tone="warning" title="This connection is not encrypted.">
          The node accepts passwords only over TLS or from its own machine. Give it a certificate, or open the console
          through a tunnel to localhost.
        </Notice>
      </Entrance>
    )
  }
  const submit = (event: Event) => {
    event.preventDefault()
    if (!isBusy) run(() => (method === 'token' ? logInByToken(token) : logInByPassword(user.trim(), password)))
  }
  const isWrong = method === 'password' && problem?.code === 'LOGIN_REQUIRED'
  const options = [
    ['password', 'Password'],
    ['token', 'Token'],
  ] as const
  return (
    <Entrance title="Log in">
      {isAgain && problem === null && <Notice>Your session has ended. Log in again to continue.</Notice>}
      {isInDoubt && (
        <Notice tone="warning" title="No node has confirmed the logout.">
          This browser has forgotten the session. A node may accept it until it has been unused for an hour.
        </Notice>
      )}
      {hasProvider ? <ProviderButton /> : <ProblemNotice problem={ssoProblem} />}
      {method !== undefined && (
        <form class="stack" onSubmit={submit}>
          {methods.length > 1 && (
            <Segmented label="Log in with" options={options} value={method} onChange={setChosen} />
          )}
          {method === 'token' ? (
            <TextArea label="Access token" value={token} onChange={setToken} help="From your identity provider." />
          ) : (
            <>
              <Input label="User" value={user} onChange={setUser} autocomplete="username" required />
              <Input
                label="Password"
                type="password"
                value={password}
                onChange={setPassword}
                autocomplete="current-password"
                required
              />
            </>
          )}
          {isWrong ? (
            <Notice tone="bad" title="The user or the password is wrong." />
          ) : (
            <ProblemNotice problem={problem} />
          )}
          <Button submit {...(!hasProvider && { kind: 'primary' })} busy={isBusy}>
            Log in
          </Button>
        </form>
      )}
    </Entrance>
  )
}

function ProviderButton() {
  const { run, isBusy, problem } = useAction()
  const earlier = useObservable(providerProblem)
  return (
    <>
      <ProblemNotice problem={problem ?? earlier} />
      <Button kind="primary" busy={isBusy} onClick={() => run(goToProvider)}>
        Log in with single sign-on
      </Button>
    </>
  )
}

export function Account() {
  const info = useObservable(sessionInfo)
  if (info?.user == null) return null
  const { user, authentication, expiresAtMs, groups, displayName } = info
  const how = expiresAtMs === null ? `Identified by ${authentication}` : `Logged in until ${dateTime(expiresAtMs)}`
  const lines = [displayName && user, how, groups && `Groups: ${groups.join(', ') || 'none'}`]
  return (
    <div class="account">
      <span class="account-name wide-only" title={lines.filter(Boolean).join('\n')}>
        <Icon name="user" />
        <Text value={displayName ?? user} clip />
      </span>
      {authentication === 'session' && <Button kind="quiet" icon="logout" label="Log out" onClick={logOut} />}
    </div>
  )
}
