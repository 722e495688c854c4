// A shop with log-ins. Each user's cart is a hash outside the session.

import { RedisStore } from "connect-redis";
import express from "express";
import session from "express-session";
import { createClient } from "redis";

const app = express();
const secret = "only for tests";
// SETTINGS

app.get("/login", (request, response) => {
  request.session.user = request.query.user;
  response.end();
});
app.get("/logout", (request, response, next) => request.session.destroy((error) => (error ? next(error) : response.end())));
app.get("/user", (request, response) => response.send(request.session.user ?? "nobody"));
app.get("/page", ({ session }, response) => {
  session.views = (session.views ?? 0) + 1;
  response.send(session.user ?? "nobody");
});
app.get("/cart", async ({ session: { user }, query: { add, remove } }, response) => {
  if (!user) return response.sendStatus(401);
  const cart = `cart:${user}`;
  if (add) await client.hIncrBy(cart, add, 1);
  if (remove) await client.hDel(cart, remove);
  response.send((await client.hKeys(cart)).join(" "));
});
app.listen(Number(process.argv[2]), "127.0.0.1");
