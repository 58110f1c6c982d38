// Derives stockade@.service from config/stockade.service, so that the two cannot drift apart.

const header = `# Runs one node of the cluster NAME as stockade@NAME, with the user stockade-NAME and directories of
# that name. See "Several applications" in docs/guides/deployment.md.

`;

/** The name as a user, a group or a directory of the node, but not as a part of /opt/stockade. */
const ownName = /(?<=[=/])(?<!\/opt\/\S*)stockade(?![\w.@-])/g;

/**
 * Returns the text of the template, given that of the plain unit.
 *
 * @param {string} unit
 */
export const templateUnitOf = (unit) =>
  header +
  unit
    .slice(unit.indexOf('[Unit]'))
    .replace(/^Description=.*/m, '$& (%i)')
    .replaceAll(ownName, 'stockade-%i')
    .replaceAll('/stockade.service/', '/stockade@NAME.service/')
    .replaceAll(/(systemctl [\w-]+ stockade)\b/g, '$1@NAME');
