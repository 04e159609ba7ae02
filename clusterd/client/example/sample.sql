insert into members values ('ann', 'Web'), ('bob', 'Web'), ('bob', 'Data'), ('cleo', 'Data');

insert into cards (team, title, points, stage) values
  ('Web', 'Add a dark theme', 3, 'To do'),
  ('Web', 'Translate the checkout', 5, 'To do'),
  ('Web', 'Shrink the product photos', 2, 'To do'),
  ('Web', 'Search as you type', 8, 'Doing'),
  ('Web', 'Fix the date picker', 1, 'Done'),
  ('Web', 'Sign in with a passkey', 5, 'Done'),
  ('Data', 'Forecast the returns', 8, 'To do'),
  ('Data', 'Retire the nightly export', 3, 'Doing');
