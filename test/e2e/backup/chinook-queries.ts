// The tables of the Chinook database, and queries that join them.

export const tables = [
  'Album',
  'Artist',
  'Customer',
  'Employee',
  'Genre',
  'Invoice',
  'InvoiceLine',
  'MediaType',
  'Playlist',
  'PlaylistTrack',
  'Track',
];
export const totalRows = 15_607;

export const joins = [
  `SELECT ar.Name, count(*) FROM Artist ar JOIN Album al ON al.ArtistId = ar.ArtistId
   GROUP BY ar.ArtistId ORDER BY 2 DESC, 1 LIMIT 10`,
  `SELECT g.Name, count(*), sum(t.Milliseconds) FROM Genre g JOIN Track t ON t.GenreId = g.GenreId
   GROUP BY g.GenreId ORDER BY g.GenreId`,
  `SELECT c.Country, round(sum(i.Total), 2) FROM Customer c JOIN Invoice i
   ON i.CustomerId = c.CustomerId GROUP BY c.Country ORDER BY 1`,
  `SELECT p.Name, count(pt.TrackId) FROM Playlist p LEFT JOIN PlaylistTrack pt
   ON pt.PlaylistId = p.PlaylistId GROUP BY p.PlaylistId ORDER BY p.PlaylistId`,
  `SELECT e.LastName, m.LastName AS Boss FROM Employee e LEFT JOIN Employee m
   ON m.EmployeeId = e.ReportsTo ORDER BY e.EmployeeId`,
  `SELECT e.LastName, count(DISTINCT c.CustomerId), round(sum(i.Total), 2) FROM Employee e
   JOIN Customer c ON c.SupportRepId = e.EmployeeId JOIN Invoice i ON i.CustomerId = c.CustomerId
   GROUP BY e.EmployeeId ORDER BY e.EmployeeId`,
  `SELECT mt.Name, count(*), sum(t.Bytes) FROM MediaType mt JOIN Track t
   ON t.MediaTypeId = mt.MediaTypeId GROUP BY mt.MediaTypeId ORDER BY mt.MediaTypeId`,
  `SELECT t.Name, sum(il.Quantity), sum(il.UnitPrice) FROM InvoiceLine il JOIN Track t
   ON t.TrackId = il.TrackId GROUP BY t.TrackId ORDER BY 2 DESC, 1, t.TrackId LIMIT 25`,
  `SELECT al.Title, ar.Name, count(*) FROM Album al JOIN Artist ar ON ar.ArtistId = al.ArtistId
   JOIN Track t ON t.AlbumId = al.AlbumId WHERE t.Composer IS NULL GROUP BY al.AlbumId
   ORDER BY 3 DESC, 1 LIMIT 20`,
  `SELECT c.FirstName, c.LastName, c.City, i.InvoiceDate, i.Total FROM Customer c JOIN Invoice i
   ON i.CustomerId = c.CustomerId WHERE c.City LIKE '%ã%' OR c.City LIKE '%é%'
   ORDER BY i.InvoiceId`,
];
