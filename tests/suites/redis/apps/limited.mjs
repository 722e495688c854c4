// A site with a rate limit for each user.

import express from "express";
import { rateLimit } from "express-rate-limit";
import { RedisStore } from "rate-limit-redis";
import { createClient } from "redis";

const app = express();
const userOf = (request) => request.query.user;
// SETTINGS

app.get("/count", (request, response) => response.end());
app.listen(Number(process.argv[2]), "127.0.0.1");
