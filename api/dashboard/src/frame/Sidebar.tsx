import { Link, useLocation } from '@tanstack/react-router';
import { Fragment } from 'react';
import { findSectionLabel, linkTo, type PageEntry, type Section, useSections } from './navigation';
import { ResourceList } from './ResourceList';
import classes from './Sidebar.module.css';

/** The rail of sections, and the column with the pages and resources of the current one. */
export function Sidebar(props: { onSection: () => void; onPage: () => void }) {
  const { pathname } = useLocation();
  const sections = useSections();
  const label = findSectionLabel(pathname);
  const current = sections.find((section) => section.label === label) ?? sections[0];
  return (
    <div className={classes.sidebar}>
      <nav aria-label="Sections" className={classes.rail}>
        {sections.map(
          ({ label, icon: Icon, pages: [first] }) =>
            first && (
              <Link
                key={label}
                {...linkTo(first)}
                activeOptions={{ exact: true }}
                aria-current={label === current?.label ? 'true' : undefined}
                className={classes.section}
                onClick={props.onSection}
              >
                <Icon size={20} stroke={1.6} />
                {label}
              </Link>
            ),
        )}
      </nav>
      {current && (
        <nav key={current.label} aria-label={`${current.label} pages`} className={classes.column}>
          <div className={classes.title}>{current.label}</div>
          <Pages pages={listPages(current, sections)} onOpen={props.onPage} />
          {current.list && <ResourceList kind={current.list} onOpen={props.onPage} />}
        </nav>
      )}
    </div>
  );
}

/** A section's pages. The first section adds shortcuts to pages of the others. */
function listPages(section: Section, all: Section[]): PageEntry[] {
  if (section !== all[0]) return section.pages;
  const shortcuts = all.flatMap(({ pages }) => pages).filter(({ isShortcut }) => isShortcut);
  return [...section.pages, ...shortcuts.map((page) => ({ ...page, group: 'Shortcuts' }))];
}

function Pages({ pages, onOpen }: { pages: PageEntry[]; onOpen: () => void }) {
  const { pathname, search } = useLocation();
  const onPath = pages.filter(({ to }) => to === pathname);
  // An open bucket is marked in the list below.
  const fallback = search.bucket === undefined ? onPath[0] : undefined;
  const current = onPath.find(({ tab }) => tab !== undefined && tab === search.tab) ?? fallback;
  return (
    <div className={classes.pages}>
      {pages.map((page, index) => (
        <Fragment key={page.label}>
          {page.group !== pages[index - 1]?.group && (
            <div className={classes.group}>{page.group}</div>
          )}
          <Link
            {...linkTo(page)}
            activeOptions={{ exact: true }}
            aria-current={page === current ? 'page' : undefined}
            className={classes.link}
            onClick={onOpen}
          >
            {page.label}
          </Link>
        </Fragment>
      ))}
    </div>
  );
}
