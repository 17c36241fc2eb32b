import { Button, type ButtonProps } from '@mantine/core';
import { createLink } from '@tanstack/react-router';
import { forwardRef } from 'react';

const Styled = forwardRef<HTMLAnchorElement, ButtonProps>((props, ref) => (
  <Button component="a" size="xs" variant="default" ref={ref} {...props} />
));

/** A link to a dashboard page that looks like a button. */
export const ButtonLink = createLink(Styled);
