/** A mail as a program for mails shows it: its HTML runs nothing and reaches nothing here. */
export function Letter({ content, isHtml }: { content: string; isHtml: boolean }) {
  if (!isHtml)
    return (
      <pre className="card" style={{ margin: 0, padding: 10, whiteSpace: 'pre-wrap' }}>
        {content}
      </pre>
    );
  return (
    <iframe
      title="Email content"
      sandbox=""
      srcDoc={content}
      className="card"
      style={{ width: '100%', height: 260, background: 'white', colorScheme: 'light' }}
    />
  );
}
