// The page for an app's users: links in mails may end here, and passwords are set and changed.
const say = (text) => (document.querySelector('[role=status]').textContent = text)
const form = (id) => document.getElementById(id)

// The session that a form works with. `factors` are those that it still has to show one of.
let session = {}

// Asks this node; what it refuses is an error with its words.
async function ask(method, path, body) {
  const headers = { 'content-type': 'application/json', 'x-supabase-api-version': '2024-01-01' }
  if (session.token) headers.authorization = `Bearer ${session.token}`
  // The end of a session is sent although the page is closed.
  const sent = { method, headers, body: body && JSON.stringify(body), keepalive: true }
  const answer = await fetch(path, sent)
  const said = answer.status === 204 ? {} : await answer.json()
  if (!answer.ok) {
    const message = said.message ?? `Something went wrong (${answer.status}). Try again.`
    throw Object.assign(new Error(message), { code: said.code })
  }
  return said
}

// Ends the session that a form or a link has begun: nobody stays signed in here.
async function leave() {
  if (session.token) await ask('POST', 'logout?scope=local').catch(() => {})
  session = {}
}
addEventListener('pagehide', leave)

const isKey = ({ factor_type }) => factor_type === 'webauthn'
const ofApps = () => session.factors.filter((factor) => !isKey(factor))

// Answers the challenge of a factor. The session goes on with new tokens.
async function show({ id }, answer) {
  const challenge = await ask('POST', `factors/${id}/challenge`, {})
  const proof = { challenge_id: challenge.id, ...(await answer(challenge)) }
  const { access_token: token } = await ask('POST', `factors/${id}/verify`, proof)
  session = { ...session, token, factors: undefined }
}

async function useKey({ webauthn }) {
  const options = webauthn.credential_options.publicKey
  const publicKey = PublicKeyCredential.parseRequestOptionsFromJSON(options)
  const credential = await navigator.credentials.get({ publicKey })
  return { webauthn: { credential_response: credential.toJSON() } }
}

// Shows a second factor: with a code that of an app, without one a security key.
async function showFactor(code) {
  if (!code) return show(session.factors.find(isKey), useKey)
  let refused
  for (const factor of ofApps()) {
    try {
      return await show(factor, () => ({ code }))
    } catch (error) {
      refused = error
    }
  }
  throw refused
}

async function setPassword(password, code) {
  if (session.factors) await showFactor(code)
  await ask('PUT', 'user', { password })
  await leave()
}

// What to do about the second factor, once one is asked for.
async function askForFactor() {
  const { factors = [] } = await ask('GET', 'user')
  session.factors = factors.filter(({ status }) => status === 'verified')
  if (ofApps().length === 0) return 'Submit the form again to verify with your security key.'
  const other = session.factors.some(isKey) ? ' Leave it empty to use your security key.' : ''
  return `Enter the code from your authenticator app.${other}`
}

// Shows a form, and says what came of it.
function open(id, submit) {
  const shown = form(id)
  shown.hidden = false
  const code = shown.querySelector('[name=code]')
  shown.addEventListener('submit', async (event) => {
    event.preventDefault()
    const button = shown.querySelector('button')
    button.disabled = true
    say('')
    try {
      say(await submit(Object.fromEntries(new FormData(shown))))
      shown.hidden = true
    } catch (error) {
      const isAsked = error.code === 'insufficient_aal' && !session.factors
      say(isAsked ? await askForFactor().catch(({ message }) => message) : error.message)
    }
    if (code) {
      // Each code is good once.
      code.value = ''
      const isWanted = Boolean(session.factors) && ofApps().length > 0
      code.parentElement.hidden = !isWanted
      code.required = isWanted && !session.factors.some(isKey)
      if (isWanted) code.focus()
    }
    button.disabled = false
  })
}

const asked = new URLSearchParams(location.search)
// Who comes from the dashboard goes back there, also from the link in the mail.
if (asked.get('from') === 'dashboard') localStorage.setItem('aerodb.account', 'dashboard')
if (localStorage.getItem('aerodb.account') === 'dashboard') {
  const site = form('site')
  site.href = '../../_/'
  site.textContent = 'Dashboard'
}

const came = new URLSearchParams(location.hash.slice(1))
// The address may stay in the browser's history: not with a token.
history.replaceState(null, '', location.pathname + location.search)
session.token = came.get('access_token') ?? undefined
if (came.get('error')) {
  say(came.get('error_description') ?? 'This link is invalid or has expired.')
} else if (session.token && ['recovery', 'invite'].includes(came.get('type'))) {
  form('others').hidden = true
  open('new', async ({ password, code }) => {
    await setPassword(password, code)
    return 'Your password has been set.'
  })
} else if (session.token) {
  form('others').hidden = true
  leave()
  say('Your email address has been confirmed.')
} else if (asked.get('page') === 'change') {
  open('change', async ({ email, current, password, code }) => {
    const user = JSON.stringify([email, current])
    if (session.user !== user) {
      await leave()
      const begun = await ask('POST', 'token?grant_type=password', { email, password: current })
      session = { token: begun.access_token, user }
    }
    await setPassword(password, code)
    return 'Your password has been changed.'
  })
} else {
  open('forgotten', async ({ email }) => {
    // Links in mails begin with the cluster's own address, which may not be the one of this page.
    const here = document.querySelector('main').dataset.page || location.origin + location.pathname
    await ask('POST', `recover?redirect_to=${encodeURIComponent(here)}`, { email })
    return 'If an account exists for this email address, you will receive a password reset link.'
  })
}
