// Saves data of the page as a file. A link to the API would need the credential in its URL or in
// a cookie, so a download is first fetched like any other response.

export const saveFile = (name: string, content: string | Blob): void => {
  const link = document.createElement('a');
  link.href = URL.createObjectURL(new Blob([content], { type: 'application/octet-stream' }));
  link.download = name;
  link.click();
  URL.revokeObjectURL(link.href);
};
