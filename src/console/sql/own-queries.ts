// Marks the queries that the console makes by itself, to tell them from an application's.

/** An unused common table expression, because the statistics drop comments. */
const marker = 'WITH stockade_console AS';

/** Precedes a statement to get its plan. The statistics keep its unusual capitals. */
export const ownPlanPrefix = 'EXPLAIN Query PLAN ';

/** @param select begins with SELECT */
export const markAsOwn = (select: string): string => `${marker} (SELECT NULL) ${select}`;

/** Any client can send the marks, so a page that hides such queries must say that it does. */
export const isOwnQuery = (text: string): boolean =>
  text.startsWith(marker) || text.startsWith(ownPlanPrefix);
