import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { invariant } from '../../src/base/invariant.ts'
import { type SearchLimits, search } from './engine.ts'
import type { Model } from './model.ts'
import { walk } from './walk.ts'

const limits: SearchLimits = { statesMax: 1_000_000, timeMs: 30_000, now: () => performance.now() }

/** Nodes that count to `max`, each by itself. */
function counters(count: number, max: number): Model<{ value: number }, never, 'add', never, null> {
  return {
    name: 'counters',
    title: 'each counts by itself',
    limits: [],
    nodes: Array.from({ length: count }, () => ({ value: 0 })),
    env: null,
    network: 'keep',
    receiverOf: () => null,
    eventsAt: ({ value }) => (value < max ? ['add'] : []),
    act: node => {
      node.value += 1
      return { node }
    },
    receive: () => null,
    observe: env => env,
    printNode: ({ value }) => `${value}`,
    printMessage: () => '',
    printEvent: (event, index) => `${event} at ${index}`,
  }
}

interface Peer {
  readonly me: number
  state: 'idle' | 'asking' | 'inside'
  asked: boolean
}

interface Ask {
  readonly to: number
  readonly answer: boolean
}

/** Two peers that ask each other before they enter. The broken one says yes although it has asked itself. */
function mutualExclusion(isBroken: boolean): Model<Peer, Ask, 'ask', never, null> {
  return {
    name: 'mutual exclusion',
    title: 'one at a time',
    limits: [],
    nodes: [
      { me: 0, state: 'idle', asked: false },
      { me: 1, state: 'idle', asked: false },
    ],
    env: null,
    network: { consume: true, duplicatesMax: 0 },
    receiverOf: ({ to }) => to,
    eventsAt: ({ state, asked }) => (state === 'idle' && !asked ? ['ask'] : []),
    act: node => {
      node.state = 'asking'
      node.asked = true
      return { node, sends: [{ to: 1 - node.me, answer: false }] }
    },
    receive: (node, { answer }) => {
      if (answer) return { node: { ...node, state: 'inside' } }
      if (node.state === 'inside' || (node.state === 'asking' && !isBroken)) return null
      return { node, sends: [{ to: 1 - node.me, answer: true }] }
    },
    observe: env => env,
    checkPair: (one, other) => {
      invariant(one.state !== 'inside' || other.state !== 'inside', 'one peer at a time is inside')
    },
    sights: ({ state }) => (state === 'inside' ? ['inside'] : []),
    printNode: ({ me, state }) => `${me} ${state}`,
    printMessage: ({ to, answer }) => `${answer ? 'yes' : 'may I'} to ${to}`,
    printEvent: (_event, index) => `${index} asks`,
  }
}

describe('the model checker', () => {
  it('visits every state once, and reports the depth of the search', () => {
    const result = search(counters(3, 9), limits)
    assert.equal(result.end, 'complete')
    assert.equal(result.states, 10 ** 3)
    assert.equal(result.depth, 27)
    assert.equal(result.transitions, 3 * 9 * 10 * 10)
    assert.equal(result.steps, 9, 'each distinct step is taken once')
  })

  it('finds no violation in a correct model, and reports which situations it reached', () => {
    const result = search(mutualExclusion(false), limits)
    assert.equal(result.end, 'complete')
    assert.deepEqual([...result.sights], [['inside', 2]])
  })

  it('reports a violation with a shortest trace', () => {
    const { end, violation } = search(mutualExclusion(true), limits)
    assert.equal(end, 'violation')
    assert.equal(violation?.sentence, 'one peer at a time is inside')
    assert.equal(violation.trace.length, 6)
    assert.deepEqual([...violation.trace].sort(), [
      '0 asks',
      '1 asks',
      'deliver may I to 0',
      'deliver may I to 1',
      'deliver yes to 0',
      'deliver yes to 1',
    ])
    assert.deepEqual(violation.state, ['0 inside', '1 inside'])
  })

  it('ends the trace with the action that threw', () => {
    const model = counters(2, 5)
    const { violation } = search(
      {
        ...model,
        act: node => {
          invariant(node.value < 3, 'nobody counts past three')
          return { node: { value: node.value + 1 } }
        },
      },
      limits,
    )
    assert.equal(violation?.sentence, 'nobody counts past three')
    assert.deepEqual(violation.trace, ['add at 0', 'add at 0', 'add at 0', 'add at 0'])
    assert.deepEqual(violation.state, ['3', '0'])
  })

  it('reports an invalid initial state with an empty trace', () => {
    const { violation } = search({ ...counters(1, 1), checkNode: () => invariant(false, 'never') }, limits)
    assert.deepEqual(violation, { sentence: 'never', trace: [], state: ['0'] })
  })

  it('runs urgent events at once, without interleaving, and lists them in the trace', () => {
    // Each node counts to 3; from an odd number it goes on at once.
    const counting = counters(2, 3)
    const model: Model<{ value: number }, never, 'add' | 'go on', never, null> = {
      ...counting,
      eventsAt: ({ value }) => (value >= 3 ? [] : value % 2 === 1 ? ['go on'] : ['add']),
      isUrgent: event => event === 'go on',
      printEvent: (event, index) => `${event} at ${index}`,
    }
    // 0, 2 and 3 at each node: 1 is on the way, and only checked.
    assert.equal(search(model, limits).states, 9)
    const checked = {
      ...model,
      checkNode: ({ value }: { value: number }) => invariant(value !== 1, 'nobody passes 1'),
    }
    assert.deepEqual(search(checked, limits).violation?.trace, ['add at 0'])
    const later = { ...model, checkNode: ({ value }: { value: number }) => invariant(value !== 3, 'nobody gets to 3') }
    assert.deepEqual(search(later, limits).violation?.trace, ['add at 0', 'go on at 0', 'add at 0'])
  })

  it('reports whether the state limit or the time limit ended the search', () => {
    assert.equal(search(counters(3, 99), { ...limits, statesMax: 1000 }).end, 'states')
    let nowMs = 0
    assert.equal(search(counters(3, 99), { ...limits, timeMs: 5, now: () => nowMs++ }).end, 'time')
  })

  it('reports a step that modifies shared data', () => {
    const model = mutualExclusion(false)
    const { violation } = search(
      {
        ...model,
        receive: (node, message) => {
          Object.assign(message, { answer: true })
          return { node }
        },
      },
      limits,
    )
    assert.match(violation?.sentence ?? '', /read only property/)
  })
})

interface Letter {
  readonly to: number
  readonly text: string
}

/** One node sends two letters, another notes what it gets. */
function letters(network: Model<string[], Letter, string, string, number>['network']) {
  const model: Model<string[], Letter, string, string, number> = {
    name: 'letters',
    title: 'a post office',
    limits: [],
    nodes: [[], []],
    env: 0,
    network,
    receiverOf: ({ to }) => to,
    eventsAt: (node, _env, index) => (index === 0 && node.length === 0 ? ['write'] : []),
    act: node => ({ node: [...node, 'sent'], sends: ['a', 'b'].map(text => ({ to: 1, text })), notes: ['sent'] }),
    receive: (node, { text }) => (node.length < 3 ? { node: [...node, text] } : null),
    observe: (env, notes) => env + notes.length,
    printNode: node => node.join(''),
    printMessage: ({ text }) => text,
    printEvent: event => event,
  }
  return model
}

describe("the model checker's network", () => {
  it('can deliver each message at most once, in any order', () => {
    // Before; then nothing, a, b, ab, ba.
    assert.equal(search(letters({ consume: true, duplicatesMax: 0 }), limits).states, 1 + 5)
  })

  it('can duplicate messages up to a limit', () => {
    // One repeat: of a and b in every order with one of them twice, a state for each word and what is still in flight.
    const { states, end } = search(letters({ consume: true, duplicatesMax: 1 }), limits)
    assert.equal(end, 'complete')
    assert.equal(states, 1 + 5 + 2 + 4 + 2 + 6)
  })

  it('delivers a message any number of times in "keep" mode', () => {
    // All words over a and b of up to three letters.
    assert.equal(search(letters('keep'), limits).states, 1 + 1 + 2 + 4 + 8)
  })

  it('still exposes a violation when the model discards messages that have no further effect', () => {
    const model = letters('keep')
    const { violation } = search(
      {
        ...model,
        receive: (node, message) => (node.includes(message.text) ? null : model.receive(node, message)),
        isSpent: (node, { text }) => node.includes(text),
        checkNode: node => invariant(node.join('') !== 'ab', 'a before b'),
      },
      limits,
    )
    assert.deepEqual(violation?.state, ['sent', 'ab'])
  })

  it('keeps a message that a node still reacts to, even if the model asks to discard it', () => {
    assert.equal(search({ ...letters('keep'), isSpent: () => true }, limits).states, 1 + 15)
  })

  it('lets a model limit its events with a counter that all nodes share', () => {
    const model = letters('keep')
    const { states } = search(
      { ...model, eventsAt: (_node, env, index) => (index === 0 && env < 3 ? ['write'] : []) },
      limits,
    )
    assert.equal(states, 1 + 3 * 15)
  })
})

describe("the model checker's random walk", () => {
  const walkLimits = { seed: 7, timeMs: 2_000, actionsMax: 100, now: () => performance.now() }

  it('finds a violation, and the same one again with the same seed', () => {
    const found = walk(mutualExclusion(true), walkLimits)
    assert.equal(found.violation?.sentence, 'one peer at a time is inside')
    assert.deepEqual(walk(mutualExclusion(true), walkLimits), found)
  })

  it('starts new walks until its time limit', () => {
    let nowMs = 0
    const { walks, violation } = walk(letters('keep'), { ...walkLimits, timeMs: 10, now: () => nowMs++ })
    assert.equal(violation, null)
    assert.equal(walks, 9)
  })
})

describe("the model checker's search for states that cannot make progress", () => {
  /** A counter must be able to reach 5. A fault makes it jump by two, and a step from `stuck` leads only to -1 and back. */
  const jumping = (stuck: number): Model<{ value: number }, never, string, 'stop', boolean> => ({
    ...(counters(1, 0) as unknown as Model<{ value: number }, never, string, 'stop', boolean>),
    env: false,
    eventsAt: ({ value }, hasStopped) => (value >= 5 ? [] : hasStopped || value < 0 ? ['add'] : ['add', 'jump']),
    act: ({ value }, event) => {
      if (event === 'stop') return { node: { value }, notes: ['stop'] }
      const added = value === stuck ? -1 : value === -1 ? stuck : value + 1
      return { node: { value: event === 'jump' ? value + 2 : added } }
    },
    observe: () => true,
    progress: {
      sentence: 'it can reach 5',
      stopFaults: 'stop',
      isReliable: event => event === 'add',
      isGoal: ([node], hasStopped) => hasStopped && (node?.value ?? 0) >= 5,
    },
  })

  it('finds none if every state can reach the goal', () => {
    const { end, states, progressStates } = search(jumping(9), limits)
    assert.deepEqual([end, states, progressStates], ['complete', 7, 2])
  })

  it('finds a cycle that only a fault can leave', () => {
    const { violation, progressStates } = search(jumping(3), limits)
    assert.deepEqual([violation?.sentence, violation?.state, progressStates], ['it can reach 5', ['-1'], null])
  })
})
