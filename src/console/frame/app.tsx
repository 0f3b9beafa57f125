/** The frame around every screen: navigation, the banner for what may be outdated, and the choice of screen by URL. */
import { Fragment } from 'preact'
import { useErrorBoundary, useLayoutEffect, useRef, useState } from 'preact/hooks'
import type { Listeners } from '../../server/http/cluster/types.ts'
import { consoleAt, problemOf, refresh, unreachableSinceMs } from '../core/api.ts'
import { zonedTime } from '../core/format.ts'
import { useApi } from '../core/load.ts'
import { useObservable } from '../core/observable.ts'
import { lacksController, useOutdated } from '../core/outdated.ts'
import { href, match, usePlace } from '../core/router.ts'
import { useSession } from '../core/session.ts'
import { account, gate, navItems, screens } from '../core/subjects.ts'
import { switchTheme, theme } from '../core/theme.ts'
import { Badge } from '../ui/badge.tsx'
import { Button } from '../ui/button.tsx'
import { Icon, Logo } from '../ui/icon.tsx'
import { Card, Page } from '../ui/page.tsx'
import { Empty, Notice, ProblemNotice } from '../ui/state.tsx'
import { Toasts } from '../ui/toast.tsx'
import { ShortcutsDialog, useShortcuts } from './shortcuts.tsx'

export function App() {
  const Gate = gate() ?? Fragment
  return (
    <>
      <Gate>
        <Frame />
      </Gate>
      <Toasts />
    </>
  )
}

function Frame() {
  const { segments } = usePlace()
  const [showsHelp, setShowsHelp] = useState(false)
  useShortcuts(() => setShowsHelp(true))
  const isOutdated = useOutdated()
  const main = useRef<HTMLElement>(null)
  // The first two segments of the URL path identify the screen. A third only selects one of the screen's tabs.
  const shown = href(segments.slice(0, 2))
  const first = useRef<string | null>(shown)
  useLayoutEffect(() => {
    if (first.current === shown) return
    first.current = null
    scrollTo(0, 0)
    main.current?.focus({ preventScroll: true })
  }, [shown])
  return (
    <div class="frame">
      <Sidebar onSkip={() => main.current?.focus()} onHelp={() => setShowsHelp(true)} />
      <main ref={main} tabIndex={-1} class={isOutdated ? 'outdated' : undefined}>
        <ConnectionBanner />
        <CurrentScreen key={shown} />
      </main>
      {showsHelp && <ShortcutsDialog onClose={() => setShowsHelp(false)} />}
    </div>
  )
}

function Sidebar({ onSkip, onHelp }: { readonly onSkip: () => void; readonly onHelp: () => void }) {
  const [current = ''] = usePlace().segments
  const { readOnlyReason } = useSession()
  const isDark = useObservable(theme) === 'dark'
  const Account = account()
  return (
    <header class="sidebar">
      <button type="button" class="button skip" onClick={onSkip}>
        Skip to content
      </button>
      <a class="brand" href={href([])}>
        <Logo />
      </a>
      <nav aria-label="Main">
        {navItems().map(({ label, segment, icon }) => (
          <a key={segment} href={href([segment])} aria-current={segment === current ? 'page' : undefined}>
            <Icon name={icon} />
            {label}
          </a>
        ))}
      </nav>
      <div class="sidebar-foot">
        {Account && <Account />}
        <div class="sidebar-tools">
          <Button
            kind="quiet"
            icon={isDark ? 'sun' : 'moon'}
            label={`Switch to the ${isDark ? 'light' : 'dark'} theme`}
            onClick={switchTheme}
          />
          <span class="wide-only">
            <Button kind="quiet" icon="keyboard" label="Keyboard shortcuts" onClick={onHelp} />
          </span>
          {readOnlyReason !== null && <Badge title={readOnlyReason}>Read-only</Badge>}
        </div>
      </div>
    </header>
  )
}

function ConnectionBanner() {
  const sinceMs = useObservable(unreachableSinceMs)
  // This poll covers the screens that have none. It also gets the other nodes' addresses while this node still responds.
  const { otherNodes: others = [], isCurrent = true } = useApi<Listeners>('listeners', { everyMs: 3_000 }).data ?? {}
  useLayoutEffect(() => lacksController.set(!isCurrent), [isCurrent])
  if (sinceMs === null && isCurrent) return null
  const title =
    sinceMs === null
      ? 'This node has no contact with a controller.'
      : `This node has not responded since ${zonedTime(sinceMs)}.`
  const retry = (
    <Button small icon="retry" onClick={refresh}>
      Try now
    </Button>
  )
  return (
    <div class="banner">
      <Notice tone="bad" title={title} action={retry}>
        What you see may be out of date.{others.length > 0 && ' Open the console of another node:'}
        {others.slice(0, 5).map(({ id, http }) => (
          <Fragment key={id}>
            {' '}
            <a href={consoleAt(http)}>Node {id}</a>
          </Fragment>
        ))}
      </Notice>
    </div>
  )
}

function CurrentScreen() {
  const { segments } = usePlace()
  const [error, reset] = useErrorBoundary(error => reportError(error))
  if (error) {
    return (
      <Page title="This screen failed">
        <ProblemNotice problem={problemOf(error)} onRetry={reset} />
      </Page>
    )
  }
  for (const { path, component: Screen } of screens()) {
    const params = match(path, segments)
    if (params !== null) return <Screen params={params} />
  }
  return (
    <Page title="Not found">
      <Card>
        <Empty icon="search" title="The console has no such page" action={<a href={href([])}>Go to the overview</a>} />
      </Card>
    </Page>
  )
}
